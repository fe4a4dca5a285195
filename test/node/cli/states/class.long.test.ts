/** Tests each state in which the roll-out of a class is stuck. */
import { CLASS } from './services.ts'
import { describeStates, SINGLES } from './table.ts'

// In this pair, the peer on the other branch reuses a migration that skips a version.
describeStates(CLASS, [...SINGLES, ['rollback aborted', 'forked']])
