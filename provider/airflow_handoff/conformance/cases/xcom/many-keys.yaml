why: A map can be too large for MessagePack's fixmap format.
spec: reference/messages.md#getxcom
proves: xcom-read-write
task: xcom_roundtrip
has:
  xcoms:
    upstream:
      return_value:
        key 0: 0
        key 1: 1
        key 2: 2
        key 3: 3
        key 4: 4
        key 5: 5
        key 6: 6
        key 7: 7
        key 8: 8
        key 9: 9
        key 10: 10
        key 11: 11
        key 12: 12
        key 13: 13
        key 14: 14
        key 15: 15
        key 16: 16
        key 17: 17
        key 18: 18
        key 19: 19
        key 20: 20
        key 21: 21
        key 22: 22
        key 23: 23
        key 24: 24
        key 25: 25
        key 26: 26
        key 27: 27
        key 28: 28
        key 29: 29
        key 30: 30
        key 31: 31
        key 32: 32
        key 33: 33
        key 34: 34
        key 35: 35
        key 36: 36
        key 37: 37
        key 38: 38
        key 39: 39
expect:
  end:
    type: SucceedTask
  holdings:
    xcoms:
      copy:
        key 0: 0
        key 1: 1
        key 2: 2
        key 3: 3
        key 4: 4
        key 5: 5
        key 6: 6
        key 7: 7
        key 8: 8
        key 9: 9
        key 10: 10
        key 11: 11
        key 12: 12
        key 13: 13
        key 14: 14
        key 15: 15
        key 16: 16
        key 17: 17
        key 18: 18
        key 19: 19
        key 20: 20
        key 21: 21
        key 22: 22
        key 23: 23
        key 24: 24
        key 25: 25
        key 26: 26
        key 27: 27
        key 28: 28
        key 29: 29
        key 30: 30
        key 31: 31
        key 32: 32
        key 33: 33
        key 34: 34
        key 35: 35
        key 36: 36
        key 37: 37
        key 38: 38
        key 39: 39
      return_value:
        key 0: 0
        key 1: 1
        key 2: 2
        key 3: 3
        key 4: 4
        key 5: 5
        key 6: 6
        key 7: 7
        key 8: 8
        key 9: 9
        key 10: 10
        key 11: 11
        key 12: 12
        key 13: 13
        key 14: 14
        key 15: 15
        key 16: 16
        key 17: 17
        key 18: 18
        key 19: 19
        key 20: 20
        key 21: 21
        key 22: 22
        key 23: 23
        key 24: 24
        key 25: 25
        key 26: 26
        key 27: 27
        key 28: 28
        key 29: 29
        key 30: 30
        key 31: 31
        key 32: 32
        key 33: 33
        key 34: 34
        key 35: 35
        key 36: 36
        key 37: 37
        key 38: 38
        key 39: 39
