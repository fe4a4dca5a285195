# shellcheck shell=sh disable=SC2154
# The steps of "upstart host patch". node/fleet/remote-patch.ts sends this file over ssh after remote.sh.

node=$releases/current/bin/node
patcher=${package%/*}/dist/node/patching/main.js
# The log, the progress and the result of the last turn are kept here, where they survive its reboot.
job=/var/lib/upstart-patch

patch_process() {
  systemctl show --value --property MainPID upstart-patch.service
}

inspect_patch() {
  identify_boot
  fact_if apt command -v apt-get
  fact_if patcher test -e "$patcher"
  pid=$(patch_process)
  fact_if running test "$pid" != 0
  for file in id started progress.json turn.json; do fact_of_file "${file%.json}" $job/$file; done
  if [ -f $job/log ]; then tail -n 8 $job/log | fact log; fi
}

# run_patcher STEP ARGUMENT...
run_patcher() {
  fact_of_command result "$node" "$patcher" "$@"
}

# start_patch ID OPTIONS ARGUMENT...: takes the turn in a unit of its own, so that a lost connection interrupts nothing. OPTIONS are
# those of "upstart maintain". systemd refuses a second unit of that name, and sends its signals only to "upstart maintain", which
# waits for dpkg.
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
  id=$1 options=$2
  shift 2
  systemd-run --quiet --collect --unit upstart-patch --description 'upstart host patch' --property WorkingDirectory=$job \
    --property KillMode=process --property OOMPolicy=continue --property TimeoutStopSec=30min -- sh -e start "$id" "$options" "$node" "$patcher" patch "$@"
}

# await_patch SECONDS: this watches the process, because systemd does not respond while its own package is upgraded.
await_patch() {
  pid=$(patch_process)
  [ "$pid" = 0 ] || timeout "$1" tail --pid "$pid" --follow /dev/null || [ $? -eq 124 ]
  inspect_patch
}
