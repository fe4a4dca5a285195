/** Tells the daemon which kept states the operator has ordered this peer to restore (SPEC L31). */
import type { PeerQueries } from '../../../../src/overlay/peer-queries.ts'
import { chooseData, type DataChoice, UNCOVERED } from '../../../../src/overlay/rollout/applications/restores.ts'
import { decodeVersion } from '../../../../src/upgrade/version-facts.ts'
import type { LineageVersion } from '../../../../src/upgrade/version-schema.ts'
import type { Bundles } from '../../../peer/bundles/bundles.ts'
import { RECORD_FILE, readRollbackFacts } from '../../../peer/bundles/release-record.ts'
import { type EarlierState, nameInOrder } from '../../../peer/daemon/objects/earlier-states.ts'

function choose(core: PeerQueries, object: string, target: LineageVersion | undefined): DataChoice {
  const state = core.objects.get(object)?.state
  if (state === undefined || target === undefined) return { data: 'current' }
  return chooseData(state, target, {
    self: core.id,
    log: core.log,
    statements: core.statements,
    directives: core.directives
  })
}

/**
 * Returns the name of the kept state from which an object builds a version, or undefined if it uses its current state.
 * @throws Error if the directive has lapsed since the attempt began
 */
export function findOrderedCopy(core: PeerQueries, object: string, version: number): string | undefined {
  const choice = choose(core, object, core.schemaFor(object, version).at(object, version))
  if (choice.data === 'none') throw new Error(UNCOVERED.sentence)
  return choice.data === 'kept' ? choice.copy : undefined
}

/** Whether the object has yet to take a version for which it needs this state. */
export function isOrdered(core: PeerQueries, state: EarlierState): boolean {
  const { object } = state
  const { schema } = core.log
  const running = core.objects.get(object)?.state.current?.version ?? 0
  return schema
    .versions(object)
    .filter(({ version, entry }) => version > running && !schema.replaced.has(entry.hash))
    .map((target) => choose(core, object, target))
    .some((choice) => choice.data === 'kept' && choice.copy === nameInOrder(state))
}

/** Lists the versions whose data `undo --restore-data` would ask for, if it undid the running version or the newest one. */
export function listRestorable(core: PeerQueries, bundles: Pick<Bundles, 'textIn'>, object: string): number[] {
  const { schema } = core.log
  const running = core.objects.get(object)?.state.current?.version ?? 0
  const undoable = [schema.at(object, running) ?? [], schema.versions(object).slice(-1)].flat()
  return undoable.flatMap(({ version, upgrade, entry }) => {
    const { kind, repeats, restoreTo } = decodeVersion(upgrade)
    if (restoreTo !== undefined && version === running) return []
    if (kind === 'rollback') return [repeats!]
    if (kind !== 'release') return []
    const record = bundles.textIn(entry.manifest.bundle.sha256, RECORD_FILE)
    const { corrects = version, supersedes = version } = readRollbackFacts(record) ?? {}
    return [Math.min(corrects, supersedes) - 1]
  })
}
