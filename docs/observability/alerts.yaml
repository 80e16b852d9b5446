groups:
  - name: handoff
    rules:
      - alert: RequestWaitsForMoreThanADay
        expr: max by (dag_id) (airflow_handoff_oldest_pending) > 86400
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A request in {{ $labels.dag_id }} has been pending for more than a day"
          description: "The oldest request has been pending for {{ $value | humanizeDuration }}. See /handoff/inbox."
      - alert: AnswersAreRefused
        expr: sum by (reason) (increase(airflow_handoff_refused_total[1h])) > 20
        labels: {severity: info}
        annotations:
          summary: "More than 20 answers were invalid or denied in the last hour ({{ $labels.reason }})"
          description: "See the audit log or `handoff audit` for the users and channels."
