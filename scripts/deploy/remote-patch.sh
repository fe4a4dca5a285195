# shellcheck shell=sh disable=SC2154
# The steps of "upstart host patch". node/platform/hosts/remote-patch.ts sends this file over ssh after remote.sh.

node=$releases/current/bin/node
patcher=${package%/*}/dist/node/patching/main.js
# The log, the progress and the result of the last turn are kept here, where they survive its reboot.
job=/var/lib/upstart-patch
timer=/etc/systemd/system/upstart-autopatch

patch_process() {
  systemctl show --value --property MainPID upstart-patch.service
}

inspect_patch() {
  identify_boot
  fact_if apt command -v apt-get
  pid=$(patch_process)
  fact_if running test "$pid" != 0
  for file in id started progress.json turn.json; do fact_of_file "${file%.json}" $job/$file; done
  if [ -f $job/log ]; then tail -n 8 $job/log | fact log; fi
}

# run_patcher STEP ARGUMENT...
run_patcher() {
  fact_of_command result "$node" "$patcher" "$@"
}

# start_patch ID OPTIONS DONE ARGUMENT...: takes the turn in a unit of its own, so that a lost connection interrupts nothing. OPTIONS
# are those of "upstart maintain", and DONE lists the peers that need no further turn. systemd refuses a second unit of that name,
# and sends its signals only to "upstart maintain", which waits for dpkg.
start_patch() {
  mkdir -p $job
  cat >$job/start.partial <<'END'
rm -f progress.json
exec >turn.json 2>log
cat /proc/sys/kernel/random/boot_id >started
echo "$1" >id
sync id started .
options=$2
shift 2
exec /usr/local/bin/upstart maintain --json --no-wait --reason 'host patch' $options -- "$@"
END
  mv $job/start.partial $job/start
  id=$1 options=$2 finished=$3
  shift 3
  systemd-run --quiet --collect --unit upstart-patch --description 'upstart host patch' --property WorkingDirectory=$job --setenv "UPSTART_DONE=$finished" \
    --property KillMode=process --property OOMPolicy=continue --property TimeoutStopSec=30min -- sh -e start "$id" "$options" "$node" "$patcher" patch "$@"
}

# await_patch SECONDS: this watches the process, because systemd does not respond while its own package is upgraded.
await_patch() {
  pid=$(patch_process)
  [ "$pid" = 0 ] || timeout "$1" tail --pid "$pid" --follow /dev/null || [ $? -eq 124 ]
  inspect_patch
}

# install_timer TIME SETTINGS: the settings come first, so that the peer reports the missed runs of a timer that did not get installed.
install_timer() {
  # The peer has to read the settings.
  umask 022
  install -d -m 0755 $job
  # The settings end with the time from which missed runs count. The same timer keeps that time, and a run that is waiting goes on.
  grep -qsx "${2%:*}:[0-9][0-9]*}" $job/timer.json || printf '%s\n' "$2" | write_file $job/timer.json $((${#2} + 1))
  cat >$timer.service.partial <<END
# "upstart host patch --every" has written this file.
[Unit]
Description=Patches this host in its turn
After=upstart-peer.service

[Service]
ExecStart=$node --no-global-search-paths ${package%/*}/dist/node/cli/local/patch-timer-main.js
SyslogIdentifier=upstart-autopatch
# Only the main process gets a signal, and it waits for dpkg.
KillMode=process
OOMPolicy=continue
TimeoutStopSec=30min
END
  cat >$timer.timer.partial <<END
# "upstart host patch --every" has written this file. A run that was missed is not caught up.
[Unit]
Description=Opens the window for patches

[Timer]
OnCalendar=$1 UTC
AccuracySec=1s

[Install]
WantedBy=timers.target
END
  sync $timer.service.partial $timer.timer.partial
  for kind in service timer; do move_file $timer.$kind.partial $timer.$kind; done
  systemctl daemon-reload
  systemctl enable --quiet upstart-autopatch.timer
  systemctl restart upstart-autopatch.timer
}

# A run that is waiting ends when its settings are gone. A patch that has begun is completed, so its unit stays until then.
remove_timer() {
  rm -f $job/timer.json
  if [ -e $timer.timer ]; then systemctl disable --quiet --now upstart-autopatch.timer; fi
  rm -f $timer.timer
  systemctl is-active --quiet upstart-autopatch.service || rm -f $timer.service
  systemctl daemon-reload
}
