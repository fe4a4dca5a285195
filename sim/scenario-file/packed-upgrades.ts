/**
 * Fits the upgrade files of a scenario into the simulated fleet. That fleet has names of its own for peers and classes, and counts its
 * versions from 1, so whatever a file says about them is translated. Everything else stays as it was signed.
 */
import { FieldError, type FieldPath } from '../../src/field-issues.ts'
import { isMarker } from '../../src/schedule/markers.ts'
import { PEER_LABEL } from '../../src/schedule/peer-label.ts'
import { type Condition, combinedCondition, conditionsOf, type Schedule } from '../../src/schedule/schedule.ts'
import type { ClassUpgrade } from '../../src/upgrade/manifest.ts'
import { decodeModule, encodeModule } from '../../src/upgrade/module-names.ts'
import { decodeVersion, findApplicationRole } from '../../src/upgrade/version-facts.ts'
import { objectName, peerName } from '../names.ts'
import type { PackedClass, PackedUpgrade } from '../scenario.ts'
import type { Enclosed, RealUpgrade } from './attachments.ts'
import { type Document, upgradesWithPaths } from './schema.ts'

export const isOfApplication = ({ classes }: RealUpgrade): boolean =>
  findApplicationRole(classes.map(({ upgrade }) => upgrade)) !== undefined

/** The files of one scenario. An `index` is the place of an upgrade in the scenario, where 0 is the installation. */
export class PackedUpgrades {
  /** If there are files, the lineages are named after the classes that the first one upgrades. */
  readonly lineages: string[]
  /** The number that each version has in the real fleet. It is undefined if there are no files. */
  readonly numbers: number[] | undefined
  readonly isApplication: boolean
  readonly #files: (RealUpgrade | undefined)[]
  /** The lineage of each class name in the files. */
  readonly #lineageOf = new Map<string, string>()
  /** The simulated peer that plays each real peer that a schedule names. */
  readonly #peers = new Map<string, string>()

  /** @throws FieldError if a file cannot be simulated */
  constructor(document: Document, enclosed: Enclosed) {
    const upgrades = upgradesWithPaths(document)
    this.#files = upgrades.map(([{ file }]) => (file === undefined ? undefined : enclosed.upgrades[file]))
    if (document.install.file !== undefined)
      throw new FieldError(
        ['install', 'file'],
        'an upgrade file cannot install version 1; list the file under "upgrades"'
      )
    const first = this.#files.find((file) => file !== undefined)
    const names = first?.classes.map(({ upgrade }) => upgrade.from ?? upgrade.to)
    if (names !== undefined && document.classes !== undefined)
      throw new FieldError(
        ['classes'],
        `the upgrade file already defines the classes (${names.join(', ')}); remove this field`
      )
    this.lineages = names ?? document.classes ?? ['Thing']
    this.isApplication = first !== undefined && isOfApplication(first)
    this.numbers = first && numberVersions(this.#files, first)
    for (const [index, file] of this.#files.entries())
      if (file !== undefined) this.#admit(file, [...upgrades[index]![1], 'file'])
  }

  #admit({ version, classes }: RealUpgrade, path: FieldPath): void {
    const facts = classes.map(({ upgrade }) => decodeVersion(upgrade))
    if (version === 1)
      throw new FieldError(
        path,
        'this file installs version 1, which the fleet already runs; use the upgrade file for a later version'
      )
    if (facts.some(({ server }) => server !== undefined))
      throw new FieldError(
        path,
        'a packed server cannot be simulated; describe it in a scenario with "servers", as the "cluster" scenario does'
      )
    if (classes.length !== this.lineages.length) {
      const text = `this file upgrades ${classes.length} classes, but the first file upgrades ${this.lineages.length}; all upgrades in a scenario must have the same classes, so use a separate scenario for each file`
      throw new FieldError(path, text)
    }
    const named = classes.map(({ upgrade }) => this.#lineageOf.get(upgrade.from ?? upgrade.to))
    const unnamed = this.lineages.filter((lineage) => !named.includes(lineage))
    for (const [at, { upgrade }] of classes.entries()) {
      const lineage = named[at] ?? unnamed.shift()!
      this.#lineageOf.set(upgrade.from ?? upgrade.to, lineage).set(upgrade.to, lineage)
    }
  }

  at(index: number): RealUpgrade | undefined {
    return this.#files[index]
  }

  /** Whether the newest file says that no other peer has a peer's data. The members of a group hold replicas of a class. */
  hasOwnData(hasGroups: boolean): boolean {
    const last = this.#files.findLast((file) => file !== undefined)
    if (last === undefined) return false
    if (!isOfApplication(last)) return !hasGroups
    const { description, rehearsal } = last.classes[0]!
    return (description?.data ?? rehearsal.release?.data)?.length !== 0
  }

  /** Returns the index of the first upgrade that a file replaces. A previous upgrade without a file stands for any version. */
  findReplaced(index: number): number | undefined {
    const replaces = this.#files[index]?.replaces
    if (replaces === undefined) return undefined
    const found = this.#files.slice(0, index).findIndex((file) => file !== undefined && replaces.includes(file.hash))
    if (found >= 0) return found
    return this.#files[index - 1] === undefined ? index - 1 : undefined
  }

  /** Returns the schedules of a file by lineage, without their markers. */
  listSchedules({ classes }: RealUpgrade): Record<string, Schedule> {
    const entries = classes.map(({ upgrade: { to, schedule } }): [string, Schedule] => {
      const constraints = schedule.constraints.filter((one) => !isMarker(one))
      return [this.#lineageOf.get(to)!, this.translateConditions({ when: schedule.when, constraints })]
    })
    return Object.fromEntries(entries)
  }

  translate(index: number): PackedUpgrade {
    const { hash, classes } = this.#files[index]!
    const entries = classes.map((one): [string, PackedClass] => [
      this.#findObject(one.upgrade.to)!,
      { ...one, upgrade: this.#translateClass(one.upgrade, index) }
    ])
    const absent = classes
      .flatMap(({ upgrade }) => [...conditionsOf(combinedCondition(upgrade.schedule))])
      .flatMap((one) => (one.kind === 'afterClass' ? one.class : []))
      .filter((name) => !this.#lineageOf.has(name))
    return { hash, classes: Object.fromEntries(entries), absent }
  }

  #translateClass(upgrade: ClassUpgrade, index: number): ClassUpgrade {
    const calls = Object.entries(upgrade.interface.calls).flatMap(([name, number]) => {
      const object = this.#findObject(name)
      return object === undefined ? [] : [[object, this.#versionOf(number)] as const]
    })
    return {
      ...upgrade,
      object: this.#translateRepeats(upgrade, index),
      interface: { ...upgrade.interface, calls: Object.fromEntries(calls) },
      ...(upgrade.simulate && { simulate: this.translateConditions(upgrade.simulate) })
    }
  }

  #translateRepeats({ to, object }: ClassUpgrade, index: number): string {
    const { role, repeats } = decodeModule(object)
    if (repeats === undefined) return object
    // If the fleet starts with the version that is rolled back, no peer has the restored code.
    const version = index === 1 ? undefined : this.#versionOf(repeats)
    return encodeModule(to, { role: role === 'class' ? role : 'program', repeats: version }).slice('./'.length)
  }

  /** Translates all conditions within a schedule or a condition. */
  translateConditions<Plain extends Schedule | Condition>(plain: Plain): Plain {
    if (this.numbers === undefined) return plain
    return JSON.parse(JSON.stringify(plain), (_, value) =>
      typeof value?.kind === 'string' ? this.#translateCondition(value) : value
    )
  }

  #translateCondition(one: Condition): Condition {
    if (one.kind === 'byClass') {
      const classes = Object.entries(one.classes).map(([name, own]) => [this.#findObject(name) ?? name, own])
      return { ...one, classes: Object.fromEntries(classes) }
    }
    if (one.kind === 'afterClass') {
      if (this.lineages.map(objectName).includes(one.class)) return one
      const object = this.#findObject(one.class)
      // A service that is not simulated is taken to have its version already.
      return object === undefined
        ? { kind: 'immediately' }
        : { ...one, class: object, version: this.#versionOf(one.version) }
    }
    if (one.kind !== 'where' || one.labels[PEER_LABEL] === undefined) return one
    const peers = one.labels[PEER_LABEL].map((id) =>
      this.#peers.getOrInsertComputed(id, () => peerName(this.#peers.size))
    )
    return { ...one, labels: { ...one.labels, [PEER_LABEL]: peers } }
  }

  #findObject(className: string): string | undefined {
    const lineage = this.#lineageOf.get(className)
    return lineage && objectName(lineage)
  }

  /** Returns the simulated version for a real one. The first stands for all earlier ones too. */
  #versionOf(number: number): number {
    return Math.max(1, this.numbers!.findLastIndex((one) => one <= number) + 1)
  }
}

/** An upgrade without a file is numbered from its neighbours. The numbers always rise, even if those of the files do not. */
function numberVersions(files: readonly (RealUpgrade | undefined)[], first: RealUpgrade): number[] {
  const numbers = [Math.max(1, first.version - files.indexOf(first))]
  for (const file of files.slice(1)) numbers.push(Math.max(numbers.at(-1)! + 1, file?.version ?? 0))
  return numbers
}
