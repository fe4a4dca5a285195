# shellcheck shell=sh
# The steps that the "upstart host" commands run on a host. node/platform/hosts/remote-host.ts sends this file over ssh, followed by a call
# of one function, and runs it as root with "set -e". Every step is safe to interrupt and to run again.

settings=/etc/upstart-peer
configuration=$settings/peer.yaml
releases=/opt/upstart-peer
package=$releases/current/lib/node_modules/upstart-peer/package.json
backups=/var/backups/upstart-peer
# This directory holds a backup while it is moved between hosts.
transfer=$backups/transfer
# This file is created before any change that needs a restart, and removed after the restart. The restart therefore still happens
# when an interrupted command is run again.
restart_mark=/run/upstart-peer-needs-restart

as_peer() {
  runuser -u upstart-peer -- "$@"
}

# Runs tar so that it preserves extended attributes, ACLs and sparse files.
exact_tar() {
  tar --xattrs --xattrs-include='*' --acls --sparse "$@"
}

# ---- Facts. Each fact is one line of stdout, with a name and a base64-encoded value.

# fact NAME: reports stdin.
fact() {
  printf 'upstart-fact %s %s\n' "$1" "$(base64 | tr -d '\n')"
}

# fact_of_file NAME FILE: reports the file if it exists.
fact_of_file() {
  if [ -f "$2" ]; then fact "$1" <"$2"; fi
}

# fact_if NAME COMMAND...: reports an empty fact if the command succeeds.
fact_if() {
  name=$1
  shift
  if "$@" >/dev/null 2>&1; then fact "$name" </dev/null; fi
}

# fact_of_command NAME COMMAND...: reports the output of the command, and fails if the command fails.
fact_of_command() {
  name=$1
  shift
  output=$("$@")
  printf '%s\n' "$output" | fact "$name"
}

inspect_host() {
  fact_of_command machine uname -m
  fact_of_file boot /proc/sys/kernel/random/boot_id
  fact_if systemd test -d /run/systemd/system
  fact_if active systemctl is-active --quiet upstart-peer
  fact_if enabled systemctl is-enabled --quiet upstart-peer
  fact_if restart test -e $restart_mark
  fact_of_file checksum $releases/current/archive.sha256
  fact_of_file package $package
  fact_of_file root $settings/root.json
  if [ -e $releases/current ] && [ -e /usr/local/bin/upstart-peer ]; then
    # The peer's own user must be able to read the configuration.
    fact_of_command configuration as_peer upstart-peer --config $configuration --print-config
  fi
}

# inspect_peer DATA TICKET
inspect_peer() {
  fact_if store test -e "$1/peer.sqlite"
  fact_of_file configured "$2"
  fact_of_file delivered "$1/delivered.ticket"
  if [ -e "$1/peer.key" ]; then identify_peer; fi
}

# Reports the ID of the peer, and generates its key if it has none.
identify_peer() {
  fact_of_command peer as_peer upstart-peer --config $configuration --peer-id
}

# create_key TICKET: a peer creates no key while there are traces of an earlier peer, whose disk may merely be unmounted. The caller
# has made sure that the fleet expects no peer on this host.
create_key() {
  rm -f $configuration.started
  if [ -e "$1" ]; then move_file "$1" "$1.replaced"; fi
  identify_peer
}

identify_boot() {
  fact_of_file boot /proc/sys/kernel/random/boot_id
}

# ---- Installing and configuring

# receive_file FILE BYTES: a broken connection looks like the end of the input, so the size is checked.
receive_file() {
  mkdir -p "$(dirname "$1")"
  cat >"$1"
  [ "$(wc -c <"$1")" -eq "$2" ] || {
    echo "$1 did not arrive completely" >&2
    exit 1
  }
  sync "$1"
}

# move_file FROM TO
move_file() {
  mv "$1" "$2"
  sync "$(dirname "$2")"
}

# write_file FILE BYTES: replaces the file with stdin, atomically.
write_file() {
  receive_file "$1.partial" "$2"
  move_file "$1.partial" "$1"
}

# Installs libatomic, which the bundled Node needs, and bubblewrap, which the sandbox needs.
install_packages() {
  if command -v bwrap >/dev/null && ldconfig -p | grep -q libatomic.so.1; then return; fi
  if command -v apt-get >/dev/null; then
    # One broken source fails the update, but the other sources may have the packages. A new host often runs unattended upgrades,
    # which hold the lock for a while.
    apt-get update -qq || true
    DEBIAN_FRONTEND=noninteractive apt-get install -qq --yes -o DPkg::Lock::Timeout=120 bubblewrap libatomic1
  elif command -v dnf >/dev/null; then
    dnf install --quiet --assumeyes bubblewrap libatomic
  else
    echo 'this host has neither apt-get nor dnf'
    return 1
  fi
}

# install_release SHA256: installs the archive on stdin next to the running release.
install_release() {
  cd $releases || exit
  trap 'rm -f upstart-peer.tar.gz' EXIT
  cat >upstart-peer.tar.gz
  echo "$1  upstart-peer.tar.gz" | sha256sum --check --quiet >&2
  # The release may work without the packages. If it does not, the package manager's output explains why.
  if ! output=$(install_packages 2>&1); then
    printf '%s\n' "$output" | tail -n 4 | fact packages
    printf '%s\n' "$output" | tail -n 4 >&2
  fi
  touch $restart_mark
  fact_of_command name sh install upstart-peer.tar.gz
  fact_of_file package $package
  echo "$1  upstart-peer.tar.gz" >current/archive.sha256
}

read_configuration() {
  fact file <$configuration
}

# write_configuration BYTES [restart]: replaces the configuration with stdin, provided that the installed release accepts it.
write_configuration() {
  draft=$settings/new.yaml
  trap 'rm -f $draft' EXIT
  cp -p $configuration $draft
  receive_file $draft "$1"
  as_peer upstart-peer --config $draft --print-config >/dev/null
  if [ "${2:-}" = restart ]; then touch $restart_mark; fi
  move_file $draft $configuration
}

# ---- Units that the peer manages

grants=/etc/upstart-agent.json

inspect_agent() {
  fact_of_file grants $grants
}

# Prints the packages that have installed the files on stdin. dpkg may know a file under its path with or without /usr.
list_owners() {
  sed -n 's/ (deleted)$//; s|^/usr/|/|; \|^/|{ p; s|^|/usr|p; }' | LC_ALL=C xargs -r -d '\n' dpkg-query --search 2>/dev/null |
    grep -Ev '^(local )?diversion ' | cut -d: -f1 | cut -d, -f1 | sort -u
}

# list_processes GROUP: prints the processes in a control group and below it. A unit that is not running has no group.
list_processes() {
  [ -n "$1" ] || return 0
  find "/sys/fs/cgroup$1" "/sys/fs/cgroup/systemd$1" -name cgroup.procs -exec cat {} + 2>/dev/null | sort -u
}

# inspect_unit UNIT [ACCOUNT]: the account is the one for hooks, and defaults to the unit's user.
inspect_unit() {
  inspect_agent
  property() { systemctl show --value --property "$1" -- "$unit"; }
  unit=$1
  fact_of_command id property Id
  fact_of_command load property LoadState
  account=${2:-$(property User)}
  { [ -z "$account" ] || { id -u -- "$account" && id -G -- "$account"; } || true; } 2>/dev/null | fact ids
  { [ -z "$account" ] || id -Gn -- "$account" || true; } 2>/dev/null | fact groups
  [ "$account" != "$(property User)" ] || fact_of_command dynamic property DynamicUser
  # The agent makes the same test. A rule that also covers nobody is harmless if it asks for root's password.
  has_root_shell() { sudo -n -l -U "$1" /bin/sh >/dev/null 2>&1; }
  has_sudo_rule() { sudo -n -l -U "$account" 2>/dev/null | grep -E "$1" >/dev/null; }
  is_harmless() { has_root_shell nobody && has_sudo_rule '[[:space:]](target|root)pw' && ! has_sudo_rule 'NOPASSWD|!authenticate'; }
  if [ -n "$account" ] && has_root_shell "$account" && ! is_harmless; then printf yes | fact sudo; fi
  pids=$(list_processes "$(property ControlGroup)")
  sockets=$(ss -Hltnp 2>/dev/null | grep -F "$(echo "$pids" | sed 's/.*/pid=&,/')" || true)
  echo "$sockets" |
    awk '$4 ~ /^(\*|0\.0\.0\.0|127\.0\.0\.1|\[::ffff:127\.0\.0\.1\]):/ { sub(/.*:/, "", $4); print $4 }' | fact ports
  # A process may exit while it is being examined.
  libraries=$(echo "$pids" | sed 's|.*|/proc/&/maps|' | xargs cat 2>/dev/null | sed -n 's/ (deleted)$//; s|^[^/]*||; /\.so[.0-9]*$/p' | sort -u)
  echo "$libraries" | sed 's|.*/||' | fact libraries
  command -v dpkg-query >/dev/null || return 0
  # shellcheck disable=SC2016 # dpkg-query expands these names.
  dpkg-query --show --showformat='${db:Status-Status} ${Package} ${Version} ${source:Package}\n' | grep '^installed ' | fact installed
  file=$(property FragmentPath)
  # A generated unit stands for its init script, and an edited copy in /etc stands for the vendor's file.
  owner=$(printf '%s\n' "$(property SourcePath)" "$file" "${file:+/lib/systemd/system/${file##*/}}" | list_owners)
  main=$(property MainPID)
  [ "$main" != 0 ] || main=$pids
  runners=$(echo "$main" | sed 's|.*|/proc/&/exe|' | xargs readlink | list_owners)
  listeners=$(echo "$sockets" | grep -o 'pid=[0-9]*' | sed 's|pid=\(.*\)|/proc/\1/exe|' | xargs -r readlink | list_owners)
  # A library that programs link to has a version after ".so", and a plugin has none.
  mapped=$(echo "$libraries" | grep '\.so$' | list_owners)
  echo "$owner" | fact owner
  echo "$runners" | fact runners
  echo "$listeners" | fact listeners
  echo "$mapped" | fact mapped
  # shellcheck disable=SC2016
  echo "$owner $runners $listeners $mapped" | xargs -r dpkg-query --show --showformat='${Package};${Section};${Depends},${Recommends}\n' | fact relations
}

# find_candidates PACKAGE...: refreshes the package lists, and reports what apt would install.
find_candidates() {
  export LC_ALL=C
  # Without this option, apt only warns about a repository that it cannot reach.
  output=$(apt-get update -qq -o APT::Update::Error-Mode=any 2>&1) || printf '%s\n' "$output" | grep -m 1 '^E: ' | fact stale
  fact_of_command policy apt-cache policy -- "$@"
}

# write_grants BYTES: only root may be able to write to the file, whatever root's umask is.
write_grants() {
  umask 022
  write_file $grants "$1"
}

enable_agent() {
  systemctl enable --quiet --now upstart-agent.socket
}

# ---- Starting and stopping

fail_with_log() {
  journalctl --unit upstart-peer --identifier upstart-peer --output cat --lines 3 >&2
  exit 1
}

# Starts the peer and enables it at boot. A running peer is restarted if its release or configuration has changed.
start_peer() {
  systemctl enable --quiet upstart-peer
  if [ -e $restart_mark ]; then action=restart; else action=start; fi
  systemctl $action upstart-peer 2>/dev/null || fail_with_log
  rm -f $restart_mark
}

stop_peer() {
  systemctl stop upstart-peer
}

# Stops the peer and its timers, and disables them at boot. systemd closes the peer's listeners with it.
disable_peer() {
  for unit in upstart-peer-backup.timer upstart-autopatch.timer upstart-peer.service; do
    if [ -e /etc/systemd/system/$unit ]; then systemctl disable --quiet --now $unit; fi
  done
}

enable_peer() {
  systemctl enable --quiet upstart-peer
  systemctl start upstart-peer 2>/dev/null || fail_with_log
  enable_backups
  if [ -e /etc/systemd/system/upstart-autopatch.timer ]; then systemctl enable --quiet --now upstart-autopatch.timer; fi
}

reboot_host() {
  systemctl reboot
}

# return_peer DATA: lets a peer that has left rejoin its fleet. Exit code 2 is a refusal, for example because it never left.
return_peer() {
  output=$(upstart return --data "$1" 2>&1 >/dev/null) && return
  code=$?
  printf '%s\n' "$output" | fact refusal
  printf '%s\n' "$output" >&2
  [ $code -eq 2 ]
}

# ---- Turns. The arguments of these steps are options of "upstart maintain".

# Reports the result of "upstart maintain", which also describes its failures. Fails only if there is no result.
maintain() {
  result=$(upstart maintain --json "$@") || [ -n "$result" ]
  printf '%s\n' "$result" | fact turn
}

# with_done PEERS STEP ARGUMENT...: tells the hooks of a turn which peers need no further turn.
with_done() {
  export UPSTART_DONE="$1"
  shift
  "$@"
}

# This step does not wait for the end of the turn, so that a peer that fails to start is reported at once.
restart_in_turn() {
  systemctl enable --quiet upstart-peer
  # The mark is removed within the turn, so that a broken connection does not cause a second restart.
  maintain "$@" --peer-only --no-wait -- sh -c "systemctl restart upstart-peer && rm -f $restart_mark"
  if [ -e $restart_mark ] && ! systemctl is-active --quiet upstart-peer; then fail_with_log; fi
}

# The turn stays in the peer's data, and ends when the peer serves again, on whichever host.
disable_in_turn() {
  maintain "$@" --peer-only --no-wait -- systemctl disable --quiet --now upstart-peer
}

reboot_in_turn() {
  maintain "$@" --reboot
}

wait_in_turn() {
  maintain "$@" --wait
}

# ---- Backups

enable_backups() {
  systemctl enable --quiet --now upstart-peer-backup.timer
}

# Makes a backup unless the host has one. An existing backup is never replaced here, because it may be all that is left of a lost peer.
make_first_backup() {
  for backup in "$backups"/*day; do
    if [ -e "$backup" ]; then return; fi
  done
  systemctl start upstart-peer-backup.service 2>/dev/null || {
    journalctl --unit upstart-peer-backup --identifier sh --output cat --lines 3 >&2
    exit 1
  }
}

# back_up DATA: backs up a stopped peer into the transfer directory.
back_up() {
  rm -rf $transfer $transfer.partial
  umask 077
  as_peer upstart backup $transfer --data "$1"
}

# send_directory [DIRECTORY]: writes a tar archive of the directory, or else of the transfer directory, to stdout.
send_directory() {
  exact_tar -c -C "${1:-$transfer}" .
}

# Unpacks the backup on stdin into the transfer directory, and reports the configuration that will apply to it.
receive_backup() {
  rm -rf $transfer
  mkdir -m 700 $transfer
  exact_tar -x -p --no-same-owner --no-overwrite-dir -C $transfer
  fact about <$transfer/backup.json
  file=$transfer/configuration/peer.yaml
  [ -e $file ] || file=$configuration
  fact_of_command configuration upstart-peer --config $file --print-config
}

# restore_backup DATA [final|damaged]: restores the transfer directory, including its configuration if it has one.
restore_backup() {
  data=$1 kind=${2:-}
  set --
  if [ -e $transfer/configuration/peer.yaml ]; then set -- --configuration $settings; fi
  if [ "$kind" = damaged ]; then set -- "$@" --accept-damaged-code; fi
  fact_of_command report upstart restore $transfer --data "$data" --owner upstart-peer --replace "$@"
  # These files make the peer report that the writes since the backup are lost, and that this backup is its last good one. After
  # a final backup there were no writes, and that backup is not kept.
  if [ "$kind" = final ]; then rm -f "$data/restored.json" "$data/backups.json"; fi
  rm -rf $transfer
}

# retire_key DATA: a peer does not start without its key, so the old copy of a peer that has moved can never serve stale data.
retire_key() {
  if systemctl is-active --quiet upstart-peer; then
    echo 'the peer was started again after its final backup' >&2
    exit 1
  fi
  if [ -e "$1/peer.key" ]; then move_file "$1/peer.key" "$1/peer.key.replaced"; fi
  rm -rf $transfer
}
