why: A Dag can be scheduled on asset updates.
spec: reference/protocol.md#parsing-protocol
proves: asset-scheduling
since: '2026-10-30'
kind: dags
expect:
  messages:
  - type: DagFileParsingResult
    serialized_dags:
      $includes:
      - data:
          dag:
            dag_id: conformance_assets
            timetable:
              __type: airflow.timetables.simple.AssetTriggeredTimetable
              __var:
                asset_condition: {__type: asset_all, objects: [{__type: asset, name: report}]}
