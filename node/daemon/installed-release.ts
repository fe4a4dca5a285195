/** The release that a peer was started from, whose files another release may replace (SPEC J14). */
import type { Problem } from '../config/setting-problems.ts'
import { type Host, NotStarted } from '../host/host.ts'
import { ProgramFiles } from '../startup/program-files.ts'

/** As this process was started from them: all peers of a process share them. */
let files: ProgramFiles | undefined

export class InstalledRelease {
  readonly #startsProcesses: boolean

  /** @param startsProcesses whether objects run in processes of their own */
  constructor(startsProcesses: boolean) {
    this.#startsProcesses = startsProcesses
    if (startsProcesses) files ??= new ProgramFiles()
  }

  /** Why a process that starts now would run another release; undefined: it would not. */
  replaced(): string | undefined {
    const file = this.#startsProcesses ? files?.changed() : undefined
    return file === undefined ? undefined : `the files of upstart-peer were replaced while it ran (${file})`
  }

  problems(): Problem[] {
    const cause = this.replaced()
    if (cause === undefined) return []
    const text = `${cause}: this peer begins no upgrade, and ends when an object has to start`
    return [{ source: 'upstart-peer', value: '', grade: 'bad', cause: text, fix: 'restart the peer' }]
  }

  /** A host that starts nothing once the files are replaced. For code that can wait: schedules, and SOs for callers. */
  guarded(host: Host): Pick<Host, 'ask' | 'warmGuest'> {
    const unlessReplaced = (): void => {
      const reason = this.replaced()
      if (reason !== undefined) throw new NotStarted(reason)
    }
    return {
      ask: async (module, facts) => {
        unlessReplaced()
        return await host.ask(module, facts)
      },
      warmGuest: async (plan, outward) => {
        unlessReplaced()
        return await host.warmGuest(plan, outward)
      }
    }
  }
}
