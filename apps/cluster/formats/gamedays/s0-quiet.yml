title: No fault
steps:
  - wait_s: 5
finds: null
