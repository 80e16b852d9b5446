why: A returned list includes its length, which Airflow needs in order to expand a downstream task.
spec: reference/messages.md#setxcom
proves: xcom-read-write
task: return_list
expect:
  messages:
  - type: SetXCom
    key: return_value
    value:
    - 1
    - 2
    - 3
    mapped_length: 3
  end:
    type: SucceedTask
