# shellcheck shell=sh disable=SC2154 # remote.sh sets the other variables.
# The steps that let the peer's unit write to the directories of volumes. They extend remote.sh, and node/platform/hosts/remote-volumes.ts runs
# them. None of them changes such a directory.

drop_ins=/etc/systemd/system/upstart-peer.service.d

# inspect_volume DIRECTORY: each look at it has a time limit, because its mount may hang.
inspect_volume() {
  cd / || exit
  fact mounts </proc/self/mountinfo
  # A file server may deny root what it grants to the peer, and a new host has no account for the peer yet.
  if account=$(id -u upstart-peer 2>/dev/null); then
    echo "$account" | fact account
    fact_if writable as_peer timeout -s KILL 10 test -d "$1" -a -w "$1" -a -x "$1"
  fi
  code=0
  real=$(timeout -s KILL 10 realpath -e "$1/" 2>/dev/null) || code=$?
  if [ $code -eq 1 ] && [ -n "$account" ]; then
    code=0
    real=$(as_peer timeout -s KILL 10 realpath -e "$1/" 2>/dev/null) || code=$?
  fi
  case $code in
    0) printf '%s\n' "$real" | fact real ;;
    137) fact hangs </dev/null ;;
  esac
}

# mark_pinned DIRECTORY: the unit keeps the directory that had this path when the peer started, so only a restart gives it another.
mark_pinned() {
  cd / || exit
  pid=$(systemctl show --property MainPID --value upstart-peer)
  [ "${pid:-0}" != 0 ] || return 0
  as_peer timeout -s KILL 10 test "/proc/$pid/root$1" -ef "$1" -a -w "/proc/$pid/root$1" || touch "$restart_mark"
}

# arrange_volumes [NAME CONTENTS]...: leaves exactly these drop-ins. One without contents stays as it is.
arrange_volumes() {
  umask 022
  kept=
  while [ $# -gt 0 ]; do
    file=$drop_ins/upstart-volume-$1.conf
    kept="$kept $file"
    if [ -n "$2" ] && [ "$2" != "$(cat "$file" 2>/dev/null)" ]; then
      touch "$restart_mark"
      mkdir -p $drop_ins
      printf '%s\n' "$2" >"$file.partial"
      sync "$file.partial"
      move_file "$file.partial" "$file"
    fi
    shift 2
  done
  for file in "$drop_ins"/upstart-volume-*.conf; do
    case "$kept " in *" $file "*) continue ;; esac
    [ -e "$file" ] || continue
    touch "$restart_mark"
    rm "$file"
  done
  # The mark may be that of an interrupted run, which has not reloaded the unit.
  if [ -e "$restart_mark" ]; then
    systemctl daemon-reload
    fact restart </dev/null
  fi
}
