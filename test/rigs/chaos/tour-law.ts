/** Law 6: a peer does not refuse a call that one of its running calls is waiting for. */
import type { Breach } from './breach.ts'

/** A method of `Notes` that works for a while, and then calls its own peer, directly or through other members. */
export interface Tour {
  workMs: number
  /** The number of other members that the call passes. */
  detours: number
  /** Whether the last call takes the object's lock. */
  endsLocked: boolean
}

export const RETURNED = 'returned'
/** It is shorter than the drain's limit, so that the method lives to report the refusal. */
const CALL_MS = 5_000

/** The methods never throw, because a member that is down is no fault of the version. In a check or a rehearsal they have no members. */
export const formatTour = ({ workMs, detours, endsLocked }: Tour): string => `
  async tour(): Promise<string> {
    const others = this.context.members().filter(({ self, reachable }) => !self && reachable)
    if (this.list().length === 0 || others.length === 0) return 'skipped'
    await new Promise((done) => setTimeout(done, ${workMs}))
    return await this.visit([...others.slice(0, ${detours}).map(({ peer }) => peer), this.context.peer])
  }
  async visit(route: string[]): Promise<string> {
    if (this.context.members().length === 0) return 'skipped'
    const [peer, ...rest] = route
    if (peer === undefined) return '${RETURNED}'
    const next = this.context.object<any>('Notes', { to: { peer }, timeoutMs: ${CALL_MS} + 1000 * rest.length })
    if (rest.length > 0) return await next.visit(rest).catch(() => 'skipped')
    return await next.${endsLocked ? 'build()' : 'visit([])'}.then(() => '${RETURNED}', (error: Error) => error.message)
  }`

/**
 * A response shows that the first call was running all the time. The last call may still fail for a good reason: its peer may have
 * been excluded, or may lack the caller's version.
 */
export function judgeTour(host: string, response: unknown): Breach | undefined {
  if (typeof response !== 'string' || !/Notes is not serving (right )?now/.test(response)) return undefined
  const text = `Notes on ${host} has refused a call that one of its running calls was waiting for: ${response}`
  return { law: 6, kind: 'an awaited call is refused', text }
}
