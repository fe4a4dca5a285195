/** Implements `host patch --every`, which installs or removes the timer of each host (SPEC C66). It patches nothing itself. */

import { Refusal, toRefusal } from '../../../src/errors.ts'
import { MAX_PATCH_WINDOW_MS, type PatchTimer } from '../../../src/overlay/protocol/annex-reports.ts'
import { formatDuration, formatTime } from '../../../src/schedule/duration.ts'
import { findNextWindow, parseWeekly } from '../../../src/schedule/weekly-window.ts'
import { describeTimer } from '../../peer/status/report/service-summary.ts'
import { RemotePatch } from '../../platform/hosts/remote-patch.ts'
import { type Answer, withNotes } from '../command-output.ts'
import type { FleetHost } from '../context/context-file.ts'
import { conflict } from '../options.ts'
import { checkPatchable, type PatchOptions } from './host-patch-checks.ts'
import type { HostSetup } from './host-setup.ts'

const USUAL_WINDOW_MS = 2 * 3_600_000
const SHORTEST_WINDOW_MS = 60_000

/** Returns the timer that the options describe, or null for `--every never`. @throws Refusal `Usage` */
export function parseTimer({ every = '', within, security, reboot, dryRun, force }: PatchOptions): PatchTimer | null {
  if (dryRun === true) throw conflict('--every only installs timers, so it has no --dry-run')
  if (force === true) throw conflict('a timer always waits for its turn, so --every cannot be combined with --force')
  if (every.trim().toLowerCase() === 'never') return null
  const time = parseWeekly(every)
  if (time === undefined)
    throw new Refusal('Usage', `--every ${every} is not a time of the week`, {
      fix: "write the days and a time in UTC in quotes, such as 'Sun 03:00' or 'Mon..Fri 03:00', or only '03:00' for every day; 'never' removes the timers"
    })
  const withinMs = within ?? USUAL_WINDOW_MS
  if (withinMs < SHORTEST_WINDOW_MS || withinMs > MAX_PATCH_WINDOW_MS)
    throw new Refusal('Usage', `--within ${formatDuration(withinMs)} is out of range`, {
      fix: 'choose from 1m to 23h, and allow a few minutes for each host'
    })
  return { every: time, withinMs, isSecurity: security === true, mayReboot: reboot }
}

export async function scheduleHosts(
  setup: HostSetup,
  hosts: readonly FleetHost[],
  timer: PatchTimer | null,
  options: PatchOptions
): Promise<Answer> {
  const notes: string[] = []
  if (timer !== null) {
    const states = []
    // ssh may ask the user about each host's key.
    for (const host of hosts) states.push((await checkPatchable(setup, host, options)).state)
    if (hosts.length === setup.context.hosts.length && states.every(({ configuration }) => !configuration?.notify))
      notes.push('no host has the setting "notify", so you will see a failed run only in "upstart status"')
  }
  const changed: string[] = []
  const failures: string[] = []
  // A host that cannot be reached must not keep the timers of the other hosts from being removed.
  for (const host of hosts) {
    setup.say(host, timer === null ? 'removing its timer' : 'installing its timer')
    const refusal = await new RemotePatch(host.ssh!).setTimer(timer).catch(toRefusal)
    if (refusal === undefined) changed.push(host.name)
    else failures.push(`the timer of ${host.name} was not changed: ${refusal.message}`)
  }
  const nextAt = timer && formatTime(findNextWindow(timer, Date.now()))
  const result = timer === null ? 'no timer' : `patched ${describeTimer(timer)}; the next window opens at ${nextAt}`
  const lines = [...(changed.length > 0 ? [`${changed.join(', ')}: ${result}`] : []), ...failures]
  const json = { hosts: changed.map((name) => ({ name, timer, nextAt })), notes, remedy: [] }
  return withNotes({ json, text: lines.join('\n'), failed: failures.length > 0 }, notes)
}
