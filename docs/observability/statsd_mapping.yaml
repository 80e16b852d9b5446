mappings:
  - {match: "airflow.handoff.pending.*", name: airflow_handoff_pending, labels: {dag_id: "$1"}}
  - {match: "airflow.handoff.oldest_pending.*", name: airflow_handoff_oldest_pending, labels: {dag_id: "$1"}}
  - {match: "airflow.handoff.abandoned.*", name: airflow_handoff_abandoned, labels: {dag_id: "$1"}}
  - {match: "airflow.handoff.answers.*.*", name: airflow_handoff_answers_total, labels: {channel: "$1", outcome: "$2"}}
  # The exporter converts milliseconds to seconds. Scale them back to match OpenTelemetry. The buckets range
  # from a minute to a month.
  - match: "airflow.handoff.waited.*"
    name: airflow_handoff_waited_milliseconds
    labels: {kind: "$1"}
    observer_type: histogram
    scale: 1000
    histogram_options:
      buckets: [60e3, 300e3, 900e3, 3600e3, 14400e3, 86400e3, 259200e3, 604800e3, 2592000e3]
  - {match: "airflow.handoff.refused.*", name: airflow_handoff_refused_total, labels: {reason: "$1"}}
  - {match: "airflow.handoff.held.*", name: airflow_handoff_held_total, labels: {why: "$1"}}
  - {match: "airflow.handoff.stopped_starts.*.*.*", name: airflow_handoff_stopped_starts_total, labels: {dag_id: "$1", state: "$2", reason: "$3"}}
  - {match: "airflow.handoff.requests.*.*", name: airflow_handoff_requests_total, labels: {kind: "$1", outcome: "$2"}}
  - {match: "airflow.handoff.untold.*", name: airflow_handoff_untold_total, labels: {kind: "$1"}}
  - {match: "airflow.handoff.foreign_tasks.*.*", name: airflow_handoff_foreign_tasks_total, labels: {coordinator: "$1", state: "$2"}}
  - match: "airflow.handoff.foreign_launch.*"
    name: airflow_handoff_foreign_launch_milliseconds
    labels: {coordinator: "$1"}
    observer_type: histogram
    scale: 1000
    histogram_options:
      buckets: [50, 100, 250, 500, 1000, 2500, 5000, 10000, 30000, 60000]
  # The totals are sums of the parts above.
  - {match: "^airflow\\.handoff\\.\\w+$", match_type: regex, action: drop, name: dropped}
