title: 20 % packet loss
steps:
  - loss: 0.2
finds: lossy path
