why: A user edits a decimal, a date and a duration as text, and the function gets each with its type.
spec: reference/messages.md#createhitldetailpayload
proves: awaiting_input
tier: MAY
optional: true
task: ask_typed
expect:
  messages:
  - type: CreateHITLDetailPayload
    params:
      decimal: {value: '1.50', schema: {format: decimal}}
      date: {value: '2027-01-15', schema: {format: date}}
      timedelta: {value: PT90S, schema: {format: duration}}
  - type: AwaitInputTask
  end:
    type: AwaitInputTask
resume:
  answer:
    chosen_options: [OK]
    params_input: {decimal: '2.10', date: '2027-02-01', timedelta: P1DT2M}
then:
  end:
    type: SucceedTask
  holdings:
    xcoms:
      return_value:
        decimal: {__classname__: decimal.Decimal, __version__: 1, __data__: {$in: [2.1, '2.10']}}
        date: {__classname__: datetime.date, __version__: 2, __data__: '2027-02-01'}
        timedelta: {__classname__: datetime.timedelta, __version__: 2, __data__: 86520.0}
