name: MariaDB Galera
unit: mariadb\.service
library: libgalera_smm.so
note: the hook logs in through the Unix socket, under the name of its account. MariaDB supports a rollback only within a release series, such as 10.11
hooks:
  # The member is synced, belongs to the part of the cluster that has the quorum, and accepts queries. Galera has no leader.
  ready: mariadb -NBe "show global status" | grep -cxE "wsrep_(local_state_comment.Synced|cluster_status.Primary|ready.ON)" | grep -qx 3
  # Refuses a stop after which the member would not start, or would not rejoin its cluster.
  beforeStop: |
    refuse() { echo "$*"; exit 1; }
    # This reads the option files and starts nothing. The empty directory keeps it away from the files of the running server.
    scratch=$(mktemp -d) || exit 1
    trap 'rm -r "$scratch"' EXIT
    mariadbd --help --verbose --datadir="$scratch" --log-bin-index="$scratch/index" --log-error= >"$scratch/next" 2>"$scratch/errors" ||
      refuse "MariaDB would not start again: $(grep -i -m 1 error "$scratch/errors" | sed 's/.*\[ERROR\] //')"
    next() { awk -v name="$1" '$1 == name { value = $2 } END { print value }' "$scratch/next"; }
    [ "$(next wsrep-on)" = TRUE ] && [ -f "$(next wsrep-provider)" ] ||
      refuse 'MariaDB would restart without Galera; set wsrep_on and wsrep_provider in its option files'
    size=$(mariadb -NBe "show global status like 'wsrep_cluster_size'") || exit 1
    case ${size##*[!0-9]},$(next wsrep-cluster-address) in
      1,gcomm:// | 1,gcomm://[?]*) ;;
      [01],*) refuse 'no other member is in the cluster, so this member would not start again without galera_new_cluster' ;;
      *,gcomm://[!?]*) ;;
      *) refuse 'wsrep_cluster_address names no member, so a restart would split the cluster; list the members in it' ;;
    esac
  # "beforeStop" leaves nothing to reverse, so a refusal releases the permit at once.
  afterAbort: 'true'
