/**
 * Tells a server that has exited with 0 from a unit that a command has stopped (SPEC X35). Both leave the same properties behind, and
 * a job is forgotten when it ends. Only systemd's own entries in the journal differ, and they are there even if no peer was running.
 */
import { output, type System } from './system.ts'

/** These ids are defined in systemd's message catalog. A stop job logs `stopping`, `succeeded` and `stopped`, in that order. */
export const MESSAGE_IDS = {
  starting: '7d4958e842da4a758f6c1cdc7b36dcc5',
  started: '39f53479d3a045ac8e11786248231fbf',
  stopping: 'de5b426a63be47a7b6ac3eaac82e2f6f',
  succeeded: '7ad2d189f7e94e70a38c781354912448',
  stopped: '9d1aaa27d60140bd96365438aad20286'
} as const

/**
 * Whether the journal shows that the last run of an inactive unit has ended without a stop job.
 * @param id the unit's main name, because the journal knows no aliases
 * @throws Error if the journal cannot be read
 */
export async function hasExitedByItself(system: System, id: string): Promise<boolean> {
  // The journal may lag behind the state that systemd has reported.
  await output(system, ['journalctl', '--sync'])
  // Any process can log these ids, but it cannot choose the field `_PID`.
  const matches = ['_PID=1', `UNIT=${id}`, ...Object.values(MESSAGE_IDS).map((one) => `MESSAGE_ID=${one}`)]
  const format = ['--quiet', '--output=cat', '--output-fields=MESSAGE_ID']
  const text = await output(system, ['journalctl', '--boot', '--lines=2', ...format, ...matches])
  const ids = text.trim().split('\n')
  return ids.at(-1) === MESSAGE_IDS.succeeded && ids.at(-2) !== MESSAGE_IDS.stopping
}
