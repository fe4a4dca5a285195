/** Reads the variable with which tests shorten the waiting times of peers and commands (`src/waiting-times.ts`). */
import { Refusal } from '../../../src/errors.ts'
import { shortenWaitingTimes } from '../../../src/waiting-times.ts'

export const SPEED_VARIABLE = 'UPSTART_TEST_SPEED'
const MAX_SPEED = 20

/** Applies the variable to this process. Returns its factor, which is 1 if it is not set. @throws Refusal `Usage` */
export function applyTestSpeed(): number {
  const speed = Number(process.env[SPEED_VARIABLE] || 1)
  if (!(speed >= 1 && speed <= MAX_SPEED))
    throw new Refusal('Usage', `${SPEED_VARIABLE} must be a number from 1 to ${MAX_SPEED}`, {
      fix: 'unset it, because it is meant only for the tests of upstart-peer'
    })
  shortenWaitingTimes(speed)
  return speed
}
