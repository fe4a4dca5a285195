#!/bin/sh
':' //; self=$(readlink -f "$0") && . "${self%/*}/exec-node"; exec node "$0" "$@"
// The shell runs this file first, and the line above chooses a node for it. For node that line is a string and a comment.
import { setFlagsFromString } from 'node:v8'
import { start } from './start.js'

// V8 refuses code that was compiled under other flags. Set before the cache of compiled code is chosen, they give this program one
// apart from that of `upstart`; else each would compile again what the other had left.
//
// A start allocates much and drops it at once. Without this flag V8 keeps the room it adds for that, which an idle peer wastes.
setFlagsFromString('--semi-space-growth-factor=1')
// Without this flag every 64 MB of short-lived buffers, as bundles need them, cause a collection of the whole heap.
setFlagsFromString('--external-memory-accounted-in-global-limit')
// By default buffers may grow by 30 % between two collections, which then are most of what a bundle costs. The V8 of node 24 does not know
// this flag, and would write an error to stderr.
if (Number.parseInt(process.versions.v8, 10) >= 14) setFlagsFromString('--external-memory-max-growing-factor=4')

// Process 1 of a container gets only signals that it handles. Until the peer serves and handles them itself there is nothing to
// end: its directory is as after a crash, from which every start begins.
if (process.pid === 1)
  for (const signal of ['SIGTERM', 'SIGINT'])
    process.on(signal, () => {
      if (process.listenerCount(signal) === 1) process.exit(0)
    })

start('upstart-peer', 'daemon/main')
