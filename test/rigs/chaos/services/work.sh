#!/bin/bash
# The command that "upstart maintain" runs: work.sh JOURNAL_PORT MEMBER SECONDS IS_FORCED
set -e
exec 3<> "/dev/tcp/127.0.0.1/$1"
read -r <&3
record() { echo "{\"atMs\":$(date +%s%3N),\"member\":\"$2\",\"what\":\"$5\",\"isExempt\":$4}" >&3; }
record "$@" work
sleep "$3"
record "$@" work-ended
