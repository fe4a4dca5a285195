description: >
  Ten clusters of three servers. Version 2 works until a majority of a cluster runs it, and then the cluster loses its
  quorum. The operator rolls it back, and members that are not ready install the rollback without a permit. Version 4 is
  good, and the operator finishes it.
peers: 30
groups: { size: 3, unavailable: 1 }
servers: { catchUp: [5s, 20s], leaderMoves: 5m, notYet: 20% }
upgrades:
  - { at: 2m, server: { fault: quorum, undo: while-mixed } }
  - { at: 6m, replaces: 2, server: { downgrades: true } }
  - { at: 10m, server: { finish: true } }
operator:
  - { at: 15m, do: finish, version: 4 }
calls: { perSecond: 0 }
