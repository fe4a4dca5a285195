name: MariaDB Galera
unit: mariadb\.service
library: libgalera_smm.so
note: the hook logs in through the Unix socket, under the name of its account. MariaDB supports a rollback only within a release series, such as 10.11
hooks:
  # The member is synced, belongs to the part of the cluster that has the quorum, and accepts queries. Galera has no leader.
  ready: mariadb -NBe "show global status" | grep -cxE "wsrep_(local_state_comment.Synced|cluster_status.Primary|ready.ON)" | grep -qx 3
