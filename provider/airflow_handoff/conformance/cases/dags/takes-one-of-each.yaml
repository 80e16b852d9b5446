why: In a cross product the last list varies fastest, so that map indexes match those of a Python Dag.
spec: language-sdks/native-dags.md#dag-features
proves: dynamic-task-mapping
since: '2026-10-30'
task: pair
start:
  dag_id: conformance_assets
  map_index: 4
has:
  xcoms:
    read: {return_value: [5, 6, 7]}
expect:
  never:
  - {type: SetRenderedMapIndex, rendered_map_index: {$matches: '^(?!b6$)'}}  # Any other label.
  end: {type: SucceedTask, rendered_map_index: b6}
  holdings:
    xcoms: {return_value: [b, 6]}
