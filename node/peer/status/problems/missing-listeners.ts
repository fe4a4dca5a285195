/** Finds the HTTP services that no client can reach on a peer. */
import type { ObjectStatus } from '../report/status.ts'
import type { OwnProblem } from './kinds.ts'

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
