/** Recognizes an upgrade that cannot end because its object does not start (SPEC L4). */
import type { ObjectState } from '../../protocol/lifecycle.ts'
import type { ObjectHost } from '../rollout-components.ts'
import type { Service } from './current-object.ts'
import { chooseTarget } from './target.ts'

interface Switching {
  readonly state: ObjectState
  readonly host: ObjectHost
  readonly service: Service
  readonly server: object | undefined
}

/** Whether the last phase of an upgrade keeps the object from taking another version, which may be the repair. */
export function isStranded({ state, host, service, server }: Switching, now: number): boolean {
  const { name } = state.phase
  if (name !== 'activating' && name !== 'returning') return false
  // A server has rules of its own for a repair (X5).
  if (service !== 'failing' || server !== undefined) return false
  return chooseTarget(state, host, now).target !== undefined
}
