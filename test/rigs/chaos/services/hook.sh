#!/bin/bash
# Runs a hook of the toy server. Hooks run many times a second, so this script avoids starting other programs.
if [ "$1" = check ]; then
  # This hook has neither a running server nor a network.
  read -r outcome < "$TOY_DIRECTORY/$UPSTART_PEER.$TOY_BUILD.check"
elif read -r port < "$TOY_DIRECTORY/$UPSTART_PEER.port" && exec 3<> "/dev/tcp/127.0.0.1/$port"; then
  printf 'GET /hook/%s/%s HTTP/1.0\r\n\r\n' "$1" "$TOY_BUILD" >&3
  read -r -d '' outcome <&3
fi
# The peer repeats a failed probe within milliseconds. Real client programs take this long to start.
if [[ $1 = ready && $outcome != *succeeds* ]]; then sleep 0.25; fi
case $outcome in
  *succeeds*) exit 0 ;;
  *declines*) if [ "$1" = beforeStop ]; then exit 75; else exit 1; fi ;;
  *hangs*) exec sleep 60 ;;
  *) exit 2 ;;
esac
