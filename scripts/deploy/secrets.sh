# shellcheck shell=sh disable=SC2154 # remote.sh sets the other variables.
# The steps of "upstart secrets", and of the check in "upstart deploy". They extend remote.sh. node/cli/applications/secrets/secrets-host.ts runs them
# as root on a host, or as the user for a practice peer. No step prints a secret, or passes one as an argument.
#
# These files are next to a secrets file:
#   FILE.previous  the file before the last change
#   FILE.owner     the name of the service
#   FILE.pending   the checksums of the files that have been installed since the service was last known to have its file, and
#                  the line "trial" if the service worked with the previous file until then. The last line is "ordered" if a
#                  restart with the present file has been ordered, and is not known to have failed
#   FILE.displaced the file that the previous one has replaced, until that change is confirmed
#   FILE.order     the run and the sequence number of the restart order that may pass offline members

# find_unsafe FILE: prints why writing the file could change another one. Nobody else may be able to plant a symlink after this test.
find_unsafe() {
  directory=$(dirname "$1")
  if [ -L "$directory" ]; then
    echo "$directory is a symlink"
  elif [ -e "$directory" ] && [ -z "$(find "$directory" -prune -type d -user "$(id -u)" ! -perm -020 ! -perm -002)" ]; then
    echo "$directory is not a directory that only $(id -un) can write to"
  fi
  for path in "$1" "$1.previous" "$1.owner" "$1.owner.partial" "$1.pending" "$1.order" "$1.displaced"; do
    if [ -L "$path" ]; then
      echo "$path is a symlink"
    elif [ -e "$path" ] && [ ! -f "$path" ]; then
      echo "$path is not a regular file"
    fi
  done
}

# inspect_secrets FILE
inspect_secrets() {
  unsafe=$(find_unsafe "$1")
  if [ -n "$unsafe" ]; then
    echo "$unsafe" | fact unsafe
    return
  fi
  fact_of_file owner "$1.owner"
  report_change "$1"
}

checksum_of() {
  cksum <"$1"
}

report_change() {
  if [ -f "$1" ]; then fact_of_command checksum checksum_of "$1"; fi
  fact_if previous test -f "$1.previous"
  fact_if pending test -f "$1.pending"
  fact_if trial is_on_trial "$1"
  if [ -f "$1.pending" ]; then fact_if ordered test "$(tail -n 1 "$1.pending")" = ordered; fi
  fact_if restored cmp -s "$1" "$1.previous"
}

is_on_trial() {
  [ -f "$1.pending" ] && grep -qx trial "$1.pending"
}

# find_lines FILE: reports the numbers of the lines on stdin that the file has too.
find_lines() {
  # shellcheck disable=SC2016 # The program is for awk.
  fact_of_command lines env LC_ALL=C FILE="$1" awk '
    BEGIN { while ((getline line <ENVIRON["FILE"]) > 0) for (at = split(line, parts, "\r"); at > 0; at--) known[parts[at]] = 1 }
    $0 == "" || ($0 in known) { print NR }'
}

# mark_pending FILE CONTENTS [LINE]
mark_pending() {
  printf '%s\n' "$(checksum_of "$2")" ${3:+"$3"} >>"$1.pending"
  sync "$1.pending" "$(dirname "$1")"
}

# begin_draft FILE: creates $draft, which only its owner can read.
begin_draft() {
  unsafe=$(find_unsafe "$1")
  [ -z "$unsafe" ] || {
    echo "$unsafe" >&2
    exit 1
  }
  umask 077
  mkdir -p "$(dirname "$1")"
  draft=$(mktemp "$1.XXXXXX")
  trap 'rm -f "$draft" "$draft.old"' EXIT
}

# protect FILE GROUP: the peer's group may read the file, but not change it. Without a group, only the owner may read it.
protect() {
  if [ -z "$2" ]; then
    chmod 0600 "$1"
  else
    chown "$(id -u):$2" "$1"
    chmod 0640 "$1"
  fi
}

# install_draft FILE GROUP [trial]: the mark comes first, so that the restart still happens when an interrupted command is run again.
install_draft() {
  protect "$draft" "$2"
  cmp -s "$draft" "$1" || mark_pending "$1" "$draft" "${3:-}"
  move_file "$draft" "$1"
  report_change "$1"
}

# Whether the file has been installed, but the service has never been seen to work with it.
is_unproven() {
  [ -f "$1.pending" ] && grep -qxF "$(checksum_of "$1")" "$1.pending"
}

# keep_copy FILE GROUP SUFFIX
keep_copy() {
  cat "$1" >"$draft.old"
  protect "$draft.old" "$2"
  sync "$draft.old"
  move_file "$draft.old" "$1.$3"
}

# Creates the account and the directory that the installer would, so that a reinstalled host can get its secrets before its peer.
prepare_empty_host() {
  id upstart-peer >/dev/null 2>&1 || useradd --system --home-dir /var/lib/upstart-peer --shell /usr/sbin/nologin upstart-peer
  [ -e "$settings" ] || mkdir -m 0755 "$settings"
}

# write_secrets FILE GROUP SERVICE BYTES [works]: replaces the file with stdin. A series of faulty files does not displace the last
# good one. "works" says that the service has just been seen to work with its present file.
write_secrets() {
  begin_draft "$1"
  receive_file "$draft" "$4"
  printf %s "$3" | write_file "$1.owner" ${#3}
  if [ -f "$1" ] && ! cmp -s "$draft" "$1"; then
    if [ -n "${5:-}" ] || ! is_unproven "$1"; then keep_copy "$1" "$2" previous; fi
  fi
  install_draft "$1" "$2" "${5:+trial}"
}

# note_restart FILE
note_restart() {
  begin_draft "$1"
  mark_pending "$1" "$1" ordered
}

# distrust_secrets FILE [trial]: keeps a file that has failed on a host from becoming the previous one.
distrust_secrets() {
  begin_draft "$1"
  mark_pending "$1" "$1" "${2:-}"
}

# restore_secrets FILE GROUP SUFFIX: installs the previous or the displaced file. That file stays, so a repeated step changes nothing.
restore_secrets() {
  begin_draft "$1"
  cat "$1.$3" >"$draft"
  sync "$draft"
  if [ "$3" = previous ] && [ -f "$1" ] && ! cmp -s "$draft" "$1"; then keep_copy "$1" "$2" displaced; fi
  install_draft "$1" "$2"
}

# mark_order FILE GROUP ORDER: node/platform/hosts/daemon/secrets-orders.ts reads the mark.
mark_order() {
  begin_draft "$1"
  echo "$3" >"$draft"
  protect "$draft" "$2"
  move_file "$draft" "$1.order"
}

# confirm_secrets FILE: records that no process of the service has older secrets.
confirm_secrets() {
  rm -f "$1.displaced" "$1.pending" "$1.order"
}

# inspect_needs [FILE NAME...]: reports the configuration, and the names that the file does not set. The host's own release reads
# the file, with the peer's permissions, so that the values stay on the host.
inspect_needs() {
  fact_of_command configuration as_peer upstart-peer --config "$configuration" --print-config
  [ $# -gt 0 ] || return 0
  if [ ! -e "$1" ]; then
    fact absent </dev/null
  elif ! as_peer test -f "$1" -a -r "$1"; then
    fact unreadable </dev/null
  else
    fact_of_command unset as_peer "$releases/current/bin/node" --no-global-search-paths --input-type=module --eval '
      const [module, file, ...names] = process.argv.slice(1)
      const found = (await import(module)).hostVariables({ file, names: [] })
      console.log(names.filter((name) => !Object.hasOwn(found, name)).join(" "))
    ' "${package%/*}/dist/node/library/program/host-variables.js" "$@"
  fi
}
