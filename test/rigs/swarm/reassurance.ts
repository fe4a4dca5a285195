/** Reads a status as an operator does, for the clause of law 3 that both testers share. */
import { verdictOf } from '../../../node/peer/status/health/headline.ts'
import type { Status } from '../../../node/peer/status/report/status.ts'

/** Whether the first line of `upstart status` says that nothing is wrong. The law is about what a person reads, so it compares words. */
export const saysNothingIsWrong = (status: Status): boolean => verdictOf(status) === 'nothing needs you'
