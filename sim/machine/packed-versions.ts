/**
 * Plays the daemon's part for the versions that come from upgrade files. Their log entries keep the classes of the real manifest, so
 * the core decodes the same facts as on a real peer. The facts in a bundle reach the core through the events that a daemon sends.
 */
import type { Effect, EventOf } from '../../src/overlay/protocol/events.ts'
import type { ScheduledPeer, ScheduleFacts } from '../../src/schedule/custom-api.ts'
import { isMarker } from '../../src/schedule/markers.ts'
import { withSharedCode } from '../../src/upgrade/application/shared-code.ts'
import { asksForOverlap, deriveRehearsalWish } from '../../src/upgrade/bundle-facts.ts'
import type { ClassUpgrade, Entry, Simulation } from '../../src/upgrade/manifest.ts'
import type { RehearsalResult } from '../../src/upgrade/peer-rehearsal.ts'
import { decodeVersion } from '../../src/upgrade/version-facts.ts'
import { lineageOfObject, objectOfClass, realVersion } from '../names.ts'
import type { PackedClass, PackedUpgrade } from '../scenario.ts'
import type { Disk } from './disk.ts'

type RehearsalEffect = Extract<Effect, { type: 'rehearsal' }>

/** The scenario names its own hosts, and simulated hosts keep no earlier data that they could restore. */
const OMITTED_MARKERS: ReadonlySet<string> = new Set(['migrateOnce', 'migrateWithout', 'firstHosts', 'restore'])

/** Knows which entries of a run stand for upgrade files. For any other version, its methods report no facts. */
export class PackedVersions {
  /** See `Scenario.versionNumbers`. */
  numbers: readonly number[] | undefined
  readonly #versions = new Map<number, { entry: Entry; file: PackedUpgrade }>()
  #hasAssets = false

  add(entry: Entry, file: PackedUpgrade): void {
    this.#versions.set(entry.version, { entry, file })
    this.#hasAssets ||= Object.values(file.classes).some(({ description }) => description?.assets !== undefined)
  }

  /** Returns the earlier version that has the same code. */
  repeats(object: string, version: number): number | undefined {
    return decodeVersion(this.#find(object, version)?.upgrade)?.repeats
  }

  /**
   * Returns the real class with the simulated fleet's names and hashes.
   * @param described the class that the scenario alone would yield
   * @param first the entry of the version with which the fleet starts, which stands for all versions that the scenario lacks
   */
  transplant(described: ClassUpgrade, file: PackedUpgrade, first: Entry): ClassUpgrade {
    const { upgrade } = file.classes[objectOfClass(described.to)]!
    // A simulated host has no sandbox, and its ways start from simulated entries.
    const { needs: _, ways: __, ...real } = upgrade
    const to = described.from!
    // The name of a generated module begins with that of its class.
    const rename = (path: string): string => (path.startsWith(`${real.to}.`) ? to + path.slice(real.to.length) : path)
    const renameAdapter = (one: Simulation | null): Simulation | null => one && { ...one, module: rename(one.module) }
    const transform = real.transform && rename(real.transform)
    const past = real.past === 'subtype' ? real.past : renameAdapter(real.past)
    const markers = real.schedule.constraints.filter((one) => isMarker(one) && !OMITTED_MARKERS.has(one.kind))
    // The scenario may remove adapters, or add a kind that the file lacks.
    const has = (kind: 'past' | 'future'): boolean =>
      Object.values(file.classes).some((one) => one.upgrade[kind] !== null)
    const renamed: ClassUpgrade = {
      ...real,
      from: to,
      to,
      transform,
      past: described.past && (has('past') ? past : described.past),
      future: described.future && (has('future') ? renameAdapter(real.future) : described.future),
      schedule: { ...described.schedule, constraints: [...described.schedule.constraints, ...markers] },
      ...(described.ways && { ways: described.ways.map(({ entry }) => ({ entry, transform })) })
    }
    const { files, rollback } = decodeVersion(upgrade).sharedCode
    return withSharedCode(renamed, { files: this.#translate(files, first), rollback: this.#translate(rollback, first) })
  }

  #translate(hashes: readonly string[], first: Entry): string[] {
    const known = [...this.#versions.values()]
    const entries = hashes.map((hash) => known.find(({ file }) => file.hash === hash)?.entry ?? first)
    return [...new Set(entries)].map(({ hash }) => hash)
  }

  #find(object: string, version: number): PackedClass | undefined {
    return this.#versions.get(version)?.file.classes[object]
  }

  /** A running version without a file is taken to have the same service file as the new one. */
  overlaps(object: string, version: number, runningVersion: number): boolean {
    const own = this.#find(object, version)
    if (own === undefined) return false
    const running = this.#find(object, runningVersion) ?? own
    return asksForOverlap(decodeVersion(own.upgrade).kind, own.description, running.description)
  }

  /** Returns the newest version of each object whose assets a disk holds, or undefined if no version has assets. */
  listAssets(disk: Disk): Record<string, number> | undefined {
    if (!this.#hasAssets) return undefined
    const assets: Record<string, number> = {}
    for (const { entry, file } of this.#versions.values()) {
      if (!disk.isUnpacked(entry.manifest.bundle.sha256)) continue
      for (const [object, { description }] of Object.entries(file.classes))
        if (description?.assets !== undefined) assets[object] = entry.version
    }
    return assets
  }

  /** @param fails whether the version cannot start on the peer, which is all that a simulated rehearsal can find */
  answerRehearsal({ object, number, request }: RehearsalEffect, version: number, fails: boolean): EventOf<'rehearsal'> {
    const event = { type: 'rehearsal', object, number } as const
    if (request.step !== 'run') {
      const settings = this.#find(object, version)?.rehearsal
      return { ...event, wish: settings && deriveRehearsalWish(settings) }
    }
    const empty: RehearsalResult = { version, scope: request.scope, findings: [], notes: [], skipped: [] }
    if (!fails) return { ...event, result: { ...empty, compared: 'simulated data' } }
    return { ...event, result: { ...empty, level: 'data', findings: ['the new version does not start'] } }
  }

  /** Gives a scheduling function the names and numbers that it sees on real peers. */
  presentFacts(facts: ScheduleFacts): ScheduleFacts {
    const { numbers } = this
    if (numbers === undefined) return facts
    const numberOf = (version: number): number => realVersion(numbers, version)
    const present = (peer: ScheduledPeer): ScheduledPeer => ({
      ...peer,
      version: numberOf(peer.version),
      lowest: numberOf(peer.lowest),
      highest: numberOf(peer.highest)
    })
    return {
      ...facts,
      object: lineageOfObject(facts.object),
      version: numberOf(facts.version),
      self: present(facts.self),
      neighbours: facts.neighbours.map(present),
      group: facts.group.map(present)
    }
  }
}
