#!/bin/sh
':' //; self=$(readlink -f "$0") && . "${self%/*}/exec-node"; exec node "$0" "$@"
// The shell runs this file first, and the line above chooses a node for it. For node that line is a string and a comment.
import { homedir } from 'node:os'
import { join } from 'node:path'
import { start } from './start.js'

// The directory is computed lazily because `homedir` throws for a user without a home directory.
start('upstart', 'cli/main', () => join(process.env.XDG_CACHE_HOME || join(homedir(), '.cache'), 'upstart-peer'))
