/** Finds out whether systemd is about to reboot this host or to shut it down (SPEC X24). */
import { existsSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { unlessMissing } from '../../../src/error-codes.ts'
import { obstacle } from './system-errors.ts'
import { LOCAL_SYSTEM, type QueriedSystem } from './system-query.ts'

/** The file in which logind records `shutdown -r +5`. */
const SCHEDULE = '/run/systemd/shutdown/scheduled'
const LOGIND = ['org.freedesktop.login1', '/org/freedesktop/login1', 'org.freedesktop.login1.Manager']
const STAYS_UP = ['initializing', 'starting', 'running', 'degraded', 'maintenance']

export interface Shutdown {
  readonly state: 'scheduled' | 'begun' | 'unknown'
  /** What the system has reported, such as the contents of the schedule. It tells one observation from another. */
  readonly evidence: string
  /** A sentence that says what was observed. */
  readonly text: string
}

const BEGUN: Shutdown = { state: 'begun', evidence: '', text: 'this host is shutting down' }
const unknown = (cause: string): Shutdown => ({
  state: 'unknown',
  evidence: cause,
  text: `a reboot cannot be ruled out (${cause})`
})

/** A shutdown passes from the schedule to logind and then to systemd. They are read in that order, so that it is not missed. */
export function findShutdown(system = LOCAL_SYSTEM): Shutdown | undefined {
  const scheduled = readSchedule(system)
  if (!existsSync(join(system.root, '/run/systemd/system'))) return scheduled
  // While a program delays the shutdown, only logind knows of it. The query fails on a host without logind, which has no delays.
  if (system.query(['busctl', 'get-property', ...LOGIND, 'PreparingForShutdown']).output === 'b true') return BEGUN
  const { output, failure = 'systemctl reported no state' } = system.query(['systemctl', 'is-system-running'])
  if (output === 'stopping') return BEGUN
  return scheduled ?? (STAYS_UP.includes(output) ? undefined : unknown(failure))
}

function readSchedule({ root }: QueriedSystem): Shutdown | undefined {
  let text: string | undefined
  try {
    text = unlessMissing(() => readFileSync(join(root, SCHEDULE), 'utf8'), undefined)
  } catch (error) {
    return unknown(`${SCHEDULE} cannot be read: ${obstacle(error)}`)
  }
  // "shutdown -k" only warns the users.
  if (text === undefined || /^MODE=dry-/m.test(text)) return undefined
  const kind = /^MODE=(reboot|kexec)$/m.test(text) ? 'reboot' : 'shutdown'
  const at = new Date(Number(/^USEC=(\d+)$/m.exec(text)?.[1]) / 1000)
  const time = Number.isNaN(at.getTime()) ? '' : ` for ${at.toISOString().slice(0, 19)}Z`
  return { state: 'scheduled', evidence: text, text: `a ${kind} is scheduled${time}` }
}
