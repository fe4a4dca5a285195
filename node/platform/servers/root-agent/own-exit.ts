/**
 * Tells a server that has exited with 0 from a unit that a command has stopped (SPEC X35). Both leave the same state behind, and
 * a job is forgotten when it ends. systemd's entries in the journal and the unit's timestamps differ, even if no peer was running.
 */
import { output, type System } from './system.ts'
import { show } from './systemd.ts'

/** These ids are defined in systemd's message catalog. A stop job logs `stopping`, `succeeded` and `stopped`, in that order. */
export const MESSAGE_IDS = {
  starting: '7d4958e842da4a758f6c1cdc7b36dcc5',
  started: '39f53479d3a045ac8e11786248231fbf',
  notStarted: 'be02cf6855d2428ba40df7e9d022f03d',
  stopping: 'de5b426a63be47a7b6ac3eaac82e2f6f',
  succeeded: '7ad2d189f7e94e70a38c781354912448',
  stopped: '9d1aaa27d60140bd96365438aad20286'
} as const

/** What is known about an inactive unit. Neither field is set if a command has stopped the unit, or if nobody has started it. */
export interface Cause {
  isOwnExit?: true
  isCauseUnknown?: true
}

/** @param id the unit's main name, because the journal knows no aliases */
export async function findCause(system: System, id: string, warn: (line: string) => void): Promise<Cause> {
  const ids = await readLastEntries(system, id).catch((error: Error) => {
    warn(`the journal does not tell why ${id} is inactive: ${error.message}`)
    return undefined
  })
  if (ids?.at(-1) === MESSAGE_IDS.stopped || ids?.includes(MESSAGE_IDS.stopping) === true) return {}
  if (ids?.at(-1) === MESSAGE_IDS.succeeded) return { isOwnExit: true }
  const cause = await compareTimestamps(system, id)
  // The last job was a start, which may have failed or been skipped. The timestamps are then those of an earlier stop.
  if (ids !== undefined && ids.length > 0 && cause?.isOwnExit !== true) return { isCauseUnknown: true }
  return cause ?? (ids === undefined ? { isCauseUnknown: true } : {})
}

/** Returns the ids of the unit's last two entries. @throws Error if the journal cannot be read, or stores nothing */
async function readLastEntries(system: System, id: string): Promise<string[]> {
  // The journal may lag behind the state that systemd has reported.
  await output(system, ['journalctl', '--sync'])
  // Any process can log these ids, but it cannot choose the field `_PID`.
  const matches = ['_PID=1', ...Object.values(MESSAGE_IDS).map((one) => `MESSAGE_ID=${one}`)]
  const query = [
    'journalctl',
    '--boot',
    '--lines=2',
    '--quiet',
    '--output=cat',
    '--output-fields=MESSAGE_ID',
    ...matches
  ]
  // Before version 246, journalctl prints the messages instead of their ids.
  const read = async (...more: string[]): Promise<string[]> =>
    (await output(system, [...query, ...more])).match(/^[0-9a-f]{32}$/gm) ?? []
  const ids = await read(`UNIT=${id}`)
  if (ids.length === 0 && (await read()).length === 0) throw new Error('it shows no message ids of systemd')
  return ids
}

/**
 * A stop job takes the unit out of `active` before its main process exits. Returns undefined if the times do not tell, for example
 * because systemd has unloaded a unit that is not enabled.
 */
async function compareTimestamps(system: System, id: string): Promise<Cause | undefined> {
  const times = ['ExecMainExitTimestampMonotonic', 'ActiveExitTimestampMonotonic', 'ConditionTimestampMonotonic']
  const values = await show(system, id, [...times, 'ExecMainStatus', 'Restart', 'RemainAfterExit', 'NotifyAccess'])
  const [exitedAt = 0, leftAt = 0, triedAt = 0] = times.map((name) => Number(values[name]))
  if (triedAt > Math.max(exitedAt, leftAt)) return undefined
  // With these settings, an exit with 0 never leaves the unit inactive.
  if (values['RemainAfterExit'] === 'yes' || ['always', 'on-success'].includes(values['Restart']!)) return {}
  if (!exitedAt || !leftAt) return undefined
  // A server that notifies systemd of its own shutdown also leaves `active` before it exits.
  if (exitedAt > leftAt) return values['NotifyAccess'] === 'none' ? {} : { isCauseUnknown: true }
  // A command may have stopped the unit while it was waiting for its restart after a failure.
  return values['ExecMainStatus'] === '0' ? { isOwnExit: true } : undefined
}
