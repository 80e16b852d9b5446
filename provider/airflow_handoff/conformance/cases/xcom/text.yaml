why: A string with any Unicode characters is unchanged.
spec: reference/messages.md#getxcom
proves: xcom-read-write
task: xcom_roundtrip
has:
  xcoms:
    upstream:
      return_value: 'Grüße, 世界 🚀, and "quotes" \ with

        lines'
expect:
  end:
    type: SucceedTask
  holdings:
    xcoms:
      copy: 'Grüße, 世界 🚀, and "quotes" \ with

        lines'
      return_value: 'Grüße, 世界 🚀, and "quotes" \ with

        lines'
