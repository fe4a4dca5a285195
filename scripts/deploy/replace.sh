# shellcheck shell=sh disable=SC2154 # remote.sh and secrets.sh set the other variables.
# The steps with which "upstart host replace" compares the new host with the old one. They extend remote.sh and secrets.sh, and
# node/platform/hosts/host-probes.ts runs them. Only copy_secrets changes anything.

# probe [KIND VALUE]...: reports the output of each probe that succeeds, under its position.
probe() {
  # The peer's account may have no access to the directory of the login.
  cd / || exit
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

# Prints the size of each path in KiB. du fails if a running service removes a file, but still prints the sum.
list_sizes() {
  for path; do
    if [ -e "$path" ]; then du -sk "$path" 2>/dev/null | cut -f 1; else echo 0; fi
  done
}

# probe_size DATA: prints the KiB that a backup takes at least. An object may have several states, of which a backup has one.
probe_size() {
  sum=0
  for object in "$1"/objects/*; do
    largest=$(list_sizes "$object"/* | sort -n | tail -n 1)
    [ -n "$largest" ] || return 1
    sum=$((sum + largest))
  done
  echo $sum
}

# probe_space PATH: prints the device and the free KiB of the path's file system, and the KiB that an earlier attempt has left there.
probe_space() {
  parent=$1
  while [ ! -e "$parent" ]; do parent=$(dirname "$parent"); done
  echo "$(stat -L -c %d "$parent") $(df -k --output=avail "$parent" | tail -n 1) $(list_sizes "$1")"
}

# probe_native DATA: whether a service has shipped or installed an ELF file.
probe_native() {
  as_peer find "$1/objects" "$1/bundles" -type f \( -name '*.so*' -o -name '*.node' -o -perm -100 \) -exec head -q -c 4 {} + 2>/dev/null |
    grep -aq "$(printf '\177')ELF"
}

# probe_listeners ACCOUNT: prints the TCP addresses on which other accounts listen, in the kernel's notation.
probe_listeners() {
  [ -r /proc/net/tcp ] || return 1
  own=$(id -u "$1") || own=none
  grep -hs ' 0A ' /proc/net/tcp /proc/net/tcp6 | while read -r _ address _ _ _ _ _ owner _; do
    [ "$owner" = "$own" ] || echo "$address"
  done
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
