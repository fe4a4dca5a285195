/**
 * Tests whether a fully hand-written rollback can start (SPEC U12). A derived rollback needs no test, because it reuses the
 * code that peers ran. A hand-written rollback contains a copy of that code, which may be out of date.
 */
import { mkdir } from 'node:fs/promises'
import { join } from 'node:path'
import { Refusal } from '../../../../src/errors.ts'
import type { ClassUpgrade, Manifest } from '../../../../src/upgrade/manifest.ts'
import { listNeeds, missingPermissions } from '../../../../src/upgrade/permissions.ts'
import { decodeVersion } from '../../../../src/upgrade/version-facts.ts'
import { withProcesses, withScratchDirectory } from '../../../base/files/temporary-directories.ts'
import { Trial } from '../../../peer/attempts/trial.ts'
import { ProcessHost } from '../../../peer/processes/process-host.ts'
import { resolveSandbox } from '../../../peer/processes/sandbox.ts'
import { writeModules } from '../modules/author-modules.ts'
import { unpackUpgrade } from '../parent-files.ts'
import { type ClassInForce, formerCode } from './former-code.ts'

/** The timeout for starting an object. An object that takes longer is probably waiting for data that the test does not provide. */
const START_MS = 15_000

export interface TrialInit {
  /** The upgrade file of the rollback. */
  path: string
  manifest: Manifest
  /** The classes that the rollback restores, by name. */
  before: ReadonlyMap<string, ClassInForce>
  /** The upgrade files that contain the code of those classes. */
  files: readonly string[]
}

/**
 * Starts each object of the rollback on an empty state.
 * @returns a note for each object that could not be tried, because its original version does not start there either
 * @throws Refusal CheckFailed if an object fails to start but its original version starts successfully
 */
export async function tryRollback({ path, manifest, before, files }: TrialInit): Promise<string[]> {
  for (const upgrade of manifest.classes) {
    const former = before.get(upgrade.to)
    if (former === undefined) continue
    const missing = missingPermissions(former.upgrade.needs ?? {}, listNeeds(upgrade.needs))
    if (missing.length > 0)
      throw cannotStart(
        upgrade.to,
        `version ${former.entry.content.version} needs ${missing.join(', ')}, but the rollback does not declare the same permissions in "needs"`
      )
  }
  return await withScratchDirectory('undo', async (work) => {
    const notes: string[] = []
    await unpackUpgrade(path, join(work, 'back'))
    // Programs are only started in a sandbox. Without a sandbox, a second copy of the author's service could have side effects,
    // such as sending mail.
    const { bwrap } = await resolveSandbox('auto')
    for (const upgrade of manifest.classes) {
      const former = before.get(upgrade.to)
      if (former === undefined || (bwrap === null && decodeVersion(upgrade).isProgram)) continue
      const failure = await tryStart(upgrade, join(work, 'back'), join(work, upgrade.to))
      if (failure === undefined) continue
      const code = join(work, `${upgrade.to}.former`)
      await writeModules(code, await formerCode(former, files))
      // The object may simply be unable to start without data. If so, the original version will fail too.
      const formerFailure = await tryStart(former.upgrade, code, join(work, `${upgrade.to}.before`))
      if (formerFailure === undefined) throw cannotStart(upgrade.to, failure)
      notes.push(
        `the rollback of ${upgrade.to} could not be tried, because neither it (${failure}) nor version ${former.entry.content.version} (${formerFailure}) starts on an empty state; try it on a backup with "upstart rehearse"`
      )
    }
    return notes
  })
}

const cannotStart = (name: string, why: string): Refusal =>
  new Refusal('CheckFailed', `${name} cannot start: ${why}`, {
    fix: "remove upgrade.ts and the copies of old code from the rollback's directory, and keep only the reverse migration. The rest of the rollback is then derived automatically"
  })

/** Starts an object on an empty state. Returns the error message, or undefined if the object started. */
async function tryStart(
  { to, object, interface: methods, needs }: ClassUpgrade,
  code: string,
  place: string
): Promise<string | undefined> {
  await mkdir(join(place, 'state'), { recursive: true })
  const host = new ProcessHost({
    directory: join(place, 'host'),
    codeDirectories: [code],
    allowed: needs?.files ?? [],
    startTimeoutMs: START_MS
  })
  const link = {
    version: 1,
    className: to,
    role: 'current' as const,
    module: join(code, object),
    interface: methods,
    intercepts: []
  }
  const plan = { object: to, peer: 'pack', group: null, needs, attemptDirectory: join(place, 'state'), links: [link] }
  return await withProcesses(
    () => void host.close(),
    async () => {
      try {
        await new Trial({ host, plan }).prove()
        return undefined
      } catch (error) {
        return (error as Error).message
      } finally {
        await host.close()
      }
    }
  )
}
