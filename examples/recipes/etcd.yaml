name: etcd
unit: etcd\.service
port: 2379
note: the hooks need etcdctl, from the package etcd-client. If etcd uses TLS or authentication, set the ETCDCTL_ variables in an "environment" file, with only the URL of that host in ETCDCTL_ENDPOINTS. etcd supports a rollback only within a release series, such as 3.4
hooks:
  # This request goes through Raft, so it succeeds only on a member that has a quorum and has caught up.
  ready: etcdctl endpoint health
  # The leader goes last. Exit code 2 means that the role is unknown.
  leader: >-
    etcdctl endpoint status --write-out fields | awk '$1 == "\"MemberID\"" { own = $3 } $1 == "\"Leader\"" { leader = $3 }
    END { exit own == "" ? 2 : own "" != leader "" }'
  # Refuses a stop that would cost the quorum, or after which the member would not rejoin its cluster.
  # The leader then hands over to a healthy member, preferably to one that is already done.
  beforeStop: |
    refuse() { echo "$*"; exit 1; }
    unit=$(systemctl show --value --property Environment --property EnvironmentFiles --property ExecStart '<unit>') || exit 1
    settings=$(echo "$unit" | tr ' ' '\n')
    for file in $(echo "$unit" | sed -n 's/ (ignore_errors=[a-z]*)$//p'); do
      [ -e "$file" ] || { [ -e "${file%/*}" ] && [ ! -x "${file%/*}" ]; } || continue
      [ -r "$file" ] || refuse "the account $(id -un) must be able to read $file"
      settings=$(echo "$settings"; sed '/^ *[#;]/d; s/[[:space:]]*$//' "$file")
    done
    next() { echo "$settings" | tr -d "\"'" | sed -n "s/^ *$1=//p" | tail -n 1; }
    case $(next ETCD_FORCE_NEW_CLUSTER) in 1 | [tT]*) refuse "a restart would split the cluster; remove ETCD_FORCE_NEW_CLUSTER" ;; esac
    ! echo "$settings" | grep -qE -e '-force-new-cluster($|[^=]|=[1tT])' || refuse 'a restart would split the cluster; remove --force-new-cluster'
    # An option or a configuration file takes the place of the variables.
    if ! echo "$settings" | grep -qiE 'config.file|-data-dir'; then
      data=$(next ETCD_DATA_DIR)
      [ -f "$data/member/snap/db" ] || refuse "etcd would restart without its data, which is not in ETCD_DATA_DIR=$data"
      for name in CERT KEY TRUSTED_CA PEER_CERT PEER_KEY PEER_TRUSTED_CA; do
        path=$(next ETCD_${name}_FILE)
        [ -z "$path" ] || [ -r "$path" ] || refuse "etcd would not start again: ETCD_${name}_FILE=$path cannot be read"
      done
    fi

    # etcdctl refuses an option if its variable is set too.
    own_url=${ETCDCTL_ENDPOINTS:-127.0.0.1:2379}
    unset ETCDCTL_ENDPOINTS
    status=$(etcdctl --endpoints "$own_url" endpoint status --write-out fields) || exit 1
    id_of() { printf %x "$(echo "$status" | sed -n "s/^\"$1\" : //p")"; }
    own=$(id_of MemberID)
    members=$(etcdctl --endpoints "$own_url" member list) || exit 1
    others=0 healthy=0 successor=
    for member in $(echo "$members" | awk -F', ' -v own="$own" '$1 "" != own "" && $6 != "true" { print $1 ";" $3 ";" $4 "," $5 ";" $5 }'); do
      others=$((others + 1))
      urls=${member##*;}
      for url in $(echo "$urls" | tr , ' ') ''; do [ -n "$url" ] && etcdctl --endpoints "$url" endpoint health >/dev/null 2>&1 && break; done
      [ -n "$url" ] || continue
      healthy=$((healthy + 1))
      [ -n "$successor" ] || successor=${member%%;*}
      for done in $UPSTART_DONE $UPSTART_DONE_ADDRESSES; do
        case $member in *";$done;"* | *"//$done:"* | *"//[$done]:"*) successor=${member%%;*} ;; esac
      done
    done
    [ $healthy = $others ] || [ $((2 * healthy)) -gt $((others + 1)) ] ||
      refuse "a stop would cost the quorum, because only $healthy of the $others other members are healthy"
    [ "$(id_of Leader)" != "$own" ] || [ -z "$successor" ] || etcdctl --endpoints "$own_url" move-leader "$successor"
  # The former leader can stay a follower, so a refusal releases the permit at once.
  afterAbort: 'true'
