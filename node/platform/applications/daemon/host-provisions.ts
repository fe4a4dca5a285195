/**
 * Tells the core which releases this host cannot run yet, because it lacks something that its operator has to provide (SPEC Y70).
 * Such a release waits. If it were tried, its failure would be remembered, and would outlast the cause.
 */
import { basename } from 'node:path'
import { isDeepStrictEqual } from 'node:util'
import { z } from 'zod'
import { attempt, Refusal } from '../../../../src/errors.ts'
import type { PeerQueries } from '../../../../src/overlay/peer-queries.ts'
import {
  DESCRIPTION_FILE,
  findDescribedProgram,
  findWrittenDescription,
  type WrittenDescription
} from '../../../../src/upgrade/application/application-description.ts'
import { listApplications } from '../../../../src/upgrade/application/standing-releases.ts'
import type { LineageVersion } from '../../../../src/upgrade/version-schema.ts'
import { NotStarted } from '../../../base/os/not-started.ts'
import { repeat } from '../../../base/os/repeating.ts'
import { checkProvisions } from '../../../library/program/named-node.ts'
import type { Resources } from '../../../peer/daemon/resources.ts'
import type { RunningCore } from '../../../peer/daemon/running-core.ts'
import type { HostVolumes } from '../../../peer/processes/volumes/host-volumes.ts'

const POLL_MS = 1_000
/** The description's own schema leaves this field to the process that runs the release. */
const environmentSchema = z.object({ file: z.string(), names: z.array(z.string()) }).optional()

/** Returns what the host lacks for a release, and what to do about it. */
export function findLack(written: WrittenDescription, volumes: Pick<HostVolumes, 'findFault'>): string | undefined {
  const program = findDescribedProgram(written)
  if (program === undefined || !environmentSchema.safeParse(program.environment).success) return undefined
  try {
    checkProvisions(program)
  } catch (error) {
    if (error instanceof NotStarted) return error.message
    throw error
  }
  // An upgrade that lacks a volume is postponed, but a run of `migrateOnce` is never repeated by itself.
  if (written.migrateOnce === undefined) return undefined
  for (const directory of Object.values(program.application.volumes ?? {})) {
    const fault = volumes.findFault(directory)
    if (fault !== undefined) return `the volume ${directory} ${fault.cause}; ${fault.fix}`
  }
  return undefined
}

/** Lists the releases that this peer may still install. */
function listAhead({ log: { schema }, objects }: PeerQueries): LineageVersion[] {
  return listApplications(schema).flatMap((object) => {
    const held = objects.get(object)?.state.current?.version ?? 0
    return schema.versions(object).filter(({ version }) => version > held)
  })
}

/** Looks whenever the upgrade log grows or a bundle is unpacked, and polls for as long as an unpacked release is ahead of this host. */
export class HostProvisions {
  readonly #init: Pick<Resources, 'bundles' | 'volumes'> & Pick<RunningCore, 'core' | 'post'>
  #lacks: Record<string, string> = {}
  #seenHead: string | undefined
  #endPolls: (() => void) | undefined
  #isClosed = false

  constructor({ bundles, volumes, core, post }: Resources & RunningCore) {
    this.#init = { bundles, volumes, core, post }
  }

  onSettled(): void {
    if (this.#init.core.log.head.hash !== this.#seenHead) this.examine()
  }

  /** Must be called before the core hears that a bundle is unpacked, because it may begin the upgrade in that step. */
  examine(): void {
    if (this.#isClosed) return
    const { core, volumes, post } = this.#init
    this.#seenHead = core.log.head.hash
    const lacks: Record<string, string> = {}
    let isAnyAhead = false
    for (const release of listAhead(core)) {
      const written = this.#readDescription(release)
      if (written === undefined) continue
      isAnyAhead = true
      const lack = findLack(written, volumes)
      if (lack !== undefined) lacks[release.entry.hash] = lack
    }
    if (isAnyAhead) this.#endPolls ??= repeat(POLL_MS, () => this.examine())
    else this.#stopPolling()
    if (isDeepStrictEqual(lacks, this.#lacks)) return
    this.#lacks = lacks
    post({ type: 'provisions', lacks })
  }

  /** A description that cannot be read is the release's fault, which its installation reports. */
  #readDescription({ entry, upgrade }: LineageVersion): WrittenDescription | undefined {
    const text = this.#init.bundles.textIn(entry.manifest.bundle.sha256, DESCRIPTION_FILE)
    if (typeof text !== 'string') return undefined
    const written = attempt(() => findWrittenDescription(text, basename(upgrade.object)))
    return written instanceof Refusal ? undefined : written
  }

  #stopPolling(): void {
    this.#endPolls?.()
    this.#endPolls = undefined
  }

  close(): void {
    this.#isClosed = true
    this.#stopPolling()
  }
}
