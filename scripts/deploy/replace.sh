# shellcheck shell=sh disable=SC2154 # remote.sh and secrets.sh set the other variables.
# The steps with which "upstart host replace" compares the new host with the old one. They extend remote.sh and secrets.sh, and
# node/fleet/host-probes.ts runs them. Only copy_secrets changes anything.

# probe [KIND VALUE]...: reports the output of each probe that succeeds, under its position.
probe() {
  position=0
  while [ $# -gt 0 ]; do
    if found=$("probe_$1" "$2"); then printf %s "$found" | fact "at$position"; fi
    position=$((position + 1))
    shift 2
  done
}

probe_readable() {
  as_peer test -r "$1"
}

probe_writable() {
  as_peer test -w "$1"
}

# probe_program FILE[:FILE]...: whether the peer can run one of these files.
probe_program() (
  set -f
  IFS=:
  for file in $1; do
    if [ -f "$file" ] && as_peer test -x "$file"; then return 0; fi
  done
  return 1
)

# A symlink has no checksum, because its target is not ours to copy.
probe_checksum() {
  [ -f "$1" ] && [ ! -L "$1" ] && checksum_of "$1"
}

# probe_script OBJECT-DIRECTORY//PATH: prints the "#!" line of a shipped file. The service can replace it, so root does not read it.
probe_script() {
  for file in "${1%%//*}"/*/files/object/"${1#*//}"; do
    if [ -f "$file" ]; then as_peer head -c 256 "$file" | head -n 1 | grep -a '^#!' && return; fi
  done
  return 1
}

# probe_processes UNIT: prints the names of its processes, which include those that a script has started.
probe_processes() {
  for pid in $(list_processes "$(systemctl show --value --property ControlGroup -- "$1")"); do
    cat "/proc/$pid/comm" 2>/dev/null || true
  done
}

# probe_size DIRECTORY: prints its size in KiB. du fails if a running service removes a file, but still prints the sum.
probe_size() {
  du -sk "$1" 2>/dev/null | cut -f 1
}

# probe_space PATH: prints the free KiB and the device of the file system on which the path would be created.
probe_space() {
  path=$1
  while [ ! -e "$path" ]; do path=$(dirname "$path"); done
  echo "$(df -Pk "$path" | awk 'NR == 2 { print $4 }') $(stat -L -c %d "$path")"
}

# probe_listeners ACCOUNT: prints the TCP addresses on which other accounts listen, in the kernel's notation.
probe_listeners() {
  cat /proc/net/tcp /proc/net/tcp6 2>/dev/null | awk -v own="$(id -u "$1")" '$4 == "0A" && $8 != own { print $2 }'
}

# read_secrets FILE: this is the only step that prints secrets.
read_secrets() {
  fact current <"$1"
  for suffix in owner previous pending; do
    if [ ! -L "$1.$suffix" ]; then fact_of_file $suffix "$1.$suffix"; fi
  done
}

# copy_secrets FILE SUFFIX BYTES: replaces the file, or one of those next to it, with stdin.
copy_secrets() {
  begin_draft "$1"
  receive_file "$draft" "$3"
  protect "$draft" upstart-peer
  move_file "$draft" "$1$2"
}
