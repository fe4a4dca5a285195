#!/bin/sh
':' //; self=$(readlink -f "$0") && . "${self%/*}/exec-node"; exec node "$0" "$@"
// The shell runs this file first, and the line above chooses a node for it. For node that line is a string and a comment.
import { setFlagsFromString } from 'node:v8'
import { start } from './start.js'

// V8 rejects cached code that was compiled with different flags. Setting the flags before the compile cache is enabled gives this
// program a separate cache from `upstart`. Otherwise the two programs would keep invalidating each other's cache.
//
// Startup allocates many short-lived objects. Without this flag, V8 grows the heap for them and an idle peer wastes that memory.
setFlagsFromString('--semi-space-growth-factor=1')
// Bundle transfers allocate many short-lived buffers. Without this flag, every 64 MB of them triggers a full garbage collection.
setFlagsFromString('--external-memory-accounted-in-global-limit')
// By default, a collection runs whenever buffer memory has grown by 30%, which dominates the cost of a bundle transfer. The V8 in
// Node 24 does not know this flag and would write an error to stderr.
if (Number.parseInt(process.versions.v8, 10) >= 14) setFlagsFromString('--external-memory-max-growing-factor=4')

// PID 1 in a container receives only the signals that it handles. Until the peer installs its own handlers, it is safe to exit
// immediately, because every start recovers the data directory as if after a crash.
if (process.pid === 1)
  for (const signal of ['SIGTERM', 'SIGINT'])
    process.on(signal, () => {
      if (process.listenerCount(signal) === 1) process.exit(0)
    })

start('upstart-peer', 'daemon/main')
