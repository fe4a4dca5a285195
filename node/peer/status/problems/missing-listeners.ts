/** Finds the HTTP services that no client can reach on a peer. */
import type { UpgradeNote } from '../../../../src/overlay/gossip/peer-history.ts'
import { shortened } from '../../../../src/waiting-times.ts'
import type { ObjectStatus } from '../report/status.ts'
import type { OwnProblem } from './kinds.ts'

const LISTENER_GRACE_MS = 60_000

/** Whether a service has only just been installed. `deploy` opens its listeners, or says how to, once the roll-out has ended. */
export const awaitsListener = (upgrades: readonly UpgradeNote[], object: string, time: number): boolean =>
  upgrades
    .filter((one) => one.object === object && one.from === 0)
    .some(({ endedAt }) => Math.abs(time - endedAt) < shortened(LISTENER_GRACE_MS))

export const findMissingListeners = (
  objects: Readonly<Record<string, Pick<ObjectStatus, 'className' | 'version' | 'entrance'>>>
): OwnProblem[] =>
  Object.entries(objects)
    .filter(([, { entrance, version }]) => entrance === 'none' && version > 0)
    .map(([object, { className, version }]) => ({
      kind: 'no-listener',
      subject: { object },
      severity: 'bad',
      facts: { class: className, running: version }
    }))
