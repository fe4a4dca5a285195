/** Judges one clause of law 3: if a service has responded to no client for a minute, the status does not say that nothing is wrong. */
import type { Status } from '../../../node/peer/status/report/status.ts'
import { saysNothingIsWrong } from '../swarm/reassurance.ts'
import type { Breach } from './breach.ts'
import type { ServiceClient } from './clients.ts'
import { MINUTE_MS } from './episode.ts'
import { HOOK_LIMIT_MS } from './services/sources.ts'

/** The shortened minute, and the times that are not shortened: a probe that hangs, and the interval of the peers' reports. */
export const SILENCE_MS = MINUTE_MS + HOOK_LIMIT_MS + 2_000
/** The clients pause during the recovery, so the judge calls a quiet service itself. */
const QUIET_MS = 2_000

export interface Listener {
  /** The clients of the service on all members. */
  clients: readonly Pick<ServiceClient, 'service' | 'answeredAtMs' | 'call'>[]
  now(): number
  /** Returns undefined if no peer responds. */
  status(): Promise<Status | undefined>
}

export async function judgeSilence({ clients, now, status }: Listener): Promise<Breach | undefined> {
  const answers = clients.flatMap(({ answeredAtMs }) => answeredAtMs ?? [])
  const quietMs = answers.length === 0 ? 0 : now() - Math.max(...answers)
  const isSilent = async (): Promise<boolean> =>
    (await Promise.all(clients.map((client) => client.call('build')))).every((one) => one === undefined)
  if (quietMs < QUIET_MS || !(await isSilent()) || quietMs < SILENCE_MS) return undefined
  const seen = await status()
  if (seen === undefined || !saysNothingIsWrong(seen)) return undefined
  // The service may have come back while the status was on its way.
  if (!(await isSilent())) return undefined
  const text = `${clients[0]!.service} has responded to no client for a minute, but the status says that nothing is wrong`
  return { law: 3, kind: 'no response', text }
}
