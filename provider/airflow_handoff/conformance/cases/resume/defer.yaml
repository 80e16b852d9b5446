why: A deferral specifies the trigger's class, arguments and timeout, and the method to resume in.
spec: reference/messages.md#defertask
proves: deferred
task: defer
expect:
  end:
    type: DeferTask
    classpath: example.Trigger
    trigger_kwargs:
      moment: 1
    trigger_timeout:
      $seconds: 5
    next_method:
      $any: 1
