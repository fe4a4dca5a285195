/** Breaks the silence of a long command in a pipe, because CI systems and people take silence for a hang (SPEC C61). */
import { formatDuration } from '../../src/schedule/duration.ts'
import { cut, oneLine } from '../base/os/text-layout.ts'
import { printMessage, type Terminal } from './command-output.ts'

const SILENCE_MS = 60_000
const MAX_ACTIVITY_LENGTH = 200

/** Runs a command whose terminal prints the latest `progress` whenever nothing has been printed for `silenceMs`. */
export async function withHeartbeat<Result>(
  terminal: Terminal,
  run: (terminal: Terminal) => Promise<Result>,
  silenceMs = SILENCE_MS
): Promise<Result> {
  if (terminal.isPiped?.() !== true) return await run(terminal)
  const startedAt = performance.now()
  let activity = ''
  const beat = (): void => {
    const what = activity === '' ? '' : `: ${cut(oneLine(activity), MAX_ACTIVITY_LENGTH)}`
    printMessage(watched, `still running after ${formatDuration(performance.now() - startedAt)}${what}`)
  }
  const watched: Terminal = {
    ...terminal,
    error(text) {
      terminal.error(text)
      timer.refresh()
    },
    progress(text, share) {
      activity = share === undefined ? text : `${text} (${Math.floor(100 * share)}%)`
    }
  }
  const timer = setInterval(beat, silenceMs).unref()
  return await run(watched).finally(() => clearInterval(timer))
}
