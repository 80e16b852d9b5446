why: >-
  A deferral specifies the trigger's class, arguments and timeout, and the method to resume in.
  It sets no map index label, and no queue other than the task's.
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
    queue: {$in: [null, '', default]}
    rendered_map_index: {$in: [null, '']}
