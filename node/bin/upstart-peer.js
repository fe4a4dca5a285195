#!/bin/sh
':' //; self=$(readlink -f "$0") && . "${self%/*}/exec-node"; exec node "$0" "$@"
// The shell runs this file first, and the line above chooses a node for it. For node that line is a string and a comment.
import { start } from './start.js'

// PID 1 in a container receives only the signals that it handles. Until the peer installs its own handlers, it is safe to exit
// immediately, because every start recovers the data directory as if after a crash.
if (process.pid === 1)
  for (const signal of ['SIGTERM', 'SIGINT'])
    process.on(signal, () => {
      if (process.listenerCount(signal) === 1) process.exit(0)
    })

start('upstart-peer', 'cli/upstart-peer/launch')
