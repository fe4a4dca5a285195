/** How a built rollback fits into the upgrade log, on all short logs (SPEC U42). The peers' own functions judge the result. */
import assert from 'node:assert/strict'
import { shapeRollback } from '../../../../node/authoring/application/built-rollback.ts'
import { ReleaseHistory } from '../../../../node/authoring/application/release-history.ts'
import type { RemoteUpgrade } from '../../../../node/peer/bundles/remote-upgrade.ts'
import type { LoggedUpgrade } from '../../../../node/peer/status/report/status.ts'
import { listStops } from '../../../../src/upgrade/application/skipping.ts'
import { type Entry, MAX_REPLACED, MAX_WAYS } from '../../../../src/upgrade/manifest.ts'
import { encodeModule } from '../../../../src/upgrade/module-names.ts'
import { checkReplacement } from '../../../../src/upgrade/replacement.ts'
import { Schema } from '../../../../src/upgrade/version-schema.ts'
import { testManifest } from '../../../src/upgrade/fleet.ts'
import { FakeFleet } from '../../cli/fake-fleet.ts'

const FLEET = '0'.repeat(64)
const STATUS = new FakeFleet().status
const hashOf = (version: number): string => version.toString(16).padStart(64, '0')

/** `undone` is a release together with its packed rollback, and `other` is a release of another service. */
type Event = 'release' | 'undone' | 'other'

class Log {
  readonly entries: Entry[] = []
  readonly #schemas = new Map([[FLEET, new Schema()]])

  constructor(events: readonly Event[]) {
    for (const event of ['release', ...events]) {
      const previous = this.own.at(-1)?.version
      const { version } = this.add(event === 'other' ? 'Blog' : 'Shop')
      if (event === 'undone')
        this.add('Shop', {
          repeats: previous!,
          replaces: [version],
          ways: this.own.slice(0, -1).map((one) => one.version)
        })
    }
  }

  get schema(): Schema {
    return this.#schemas.get(hashOf(this.entries.length))!
  }

  get own() {
    return this.schema.versions('Shop')
  }

  add(to: string, rollback?: { repeats: number; replaces: number[]; ways: number[] }): Entry {
    const version = this.entries.length + 1
    const from = this.schema.lineages.has(to) ? to : null
    const { repeats, replaces = [], ways = [] } = rollback ?? {}
    const transform = from && encodeModule(to, { role: rollback ? 'restore' : 'install' }).slice(2)
    const upgrade = {
      ...testManifest(FLEET).classes[0]!,
      ...{ from, to, transform, past: 'subtype' as const },
      object: encodeModule(to, { role: 'program', repeats }).slice(2),
      interface: { methods: { http: { kind: 'mutator' as const } }, calls: {} },
      ...(ways.length > 0 && { ways: ways.map((one) => ({ entry: hashOf(one), transform })) })
    }
    const parent = hashOf(version - 1)
    const manifest = testManifest(FLEET, {
      version,
      parent,
      classes: [upgrade],
      ...(replaces.length > 0 && { replaces: replaces.map(hashOf) })
    })
    const entry: Entry = { version, hash: hashOf(version), parent, manifest, bytes: new Uint8Array() }
    checkReplacement(entry, {
      get: (hash) => this.entries.find((one) => one.hash === hash),
      schemaAt: (hash) => this.#schemas.get(hash)!
    })
    this.#schemas.set(entry.hash, this.schema.after(entry))
    this.entries.push(entry)
    return entry
  }

  /** Signs the rollback to a release, and returns its shape. */
  returnTo(target: number, aborted = 0): { replaces: number[]; ways: number[] } {
    const log = this.entries.map(({ version, hash, manifest }): LoggedUpgrade => {
      const name = manifest.classes[0]!.to
      const standing = this.schema.replaced.has(hash) ? 'withdrawn' : version === aborted ? 'faulty' : 'good'
      const own = { version, hash, standing, replaces: manifest.replaces ?? [], aborted: version === aborted } as const
      return { ...STATUS.log[0]!, ...own, application: 'release', classes: [{ name, object: name, calls: {} }] }
    })
    const chain = this.entries.map(({ hash, manifest }) => ({ envelope: { hash, content: manifest } }) as RemoteUpgrade)
    const history = new ReleaseHistory(
      { status: { ...STATUS, log }, chain, rivals: [], firstFaulty: undefined },
      'Shop'
    )
    const { replaced, ways } = shapeRollback(history, history.versions.find(({ version }) => version === target)!)
    const shape = { replaces: replaced.map(({ version }) => version), ways: ways.map(({ version }) => version) }
    this.add('Shop', { repeats: target, ...shape })
    return shape
  }

  listStops(held: number): number[] {
    return listStops(this.schema, 'Shop', { version: held, entry: hashOf(held) }).map(({ version }) => version)
  }
}

const listLogs = (length: number): Event[][] =>
  length === 0
    ? [[]]
    : listLogs(length - 1).flatMap((log) => (['release', 'undone', 'other'] as const).map((one) => [...log, one]))

const releases = (count: number): Log => new Log(Array(count - 1).fill('release'))

describe('U42 a built rollback', () => {
  it('is valid, and no host at or after its target installs anything else on the way to it', () => {
    for (const events of listLogs(4))
      for (const { version: target, upgrade } of new Log(events).own.slice(0, -1)) {
        if (upgrade.ways !== undefined) continue
        const log = new Log(events)
        const held = log.own.map(({ version }) => version).filter((version) => version >= target)
        log.returnTo(target)
        for (const one of held)
          assert.deepEqual(log.listStops(one), [log.entries.length], `${events}: ${one} to ${target}`)
      }
  })

  it('replaces the later versions as far back as no other service has one', () => {
    assert.deepEqual(releases(4).returnTo(2), { replaces: [3, 4], ways: [2, 3] })
    assert.deepEqual(new Log(['release', 'other', 'release']).returnTo(1), { replaces: [4], ways: [1, 2] })
    assert.deepEqual(new Log(['release', 'other']).returnTo(1), { replaces: [], ways: [] })
  })

  it('lets a host that is behind install a good target first, and pass an aborted or withdrawn one', () => {
    const good = releases(4)
    const aborted = releases(4)
    const withdrawn = new Log(['release', 'undone', 'release'])
    good.returnTo(3)
    assert.deepEqual(aborted.returnTo(3, 3).replaces, [3, 4])
    withdrawn.returnTo(3)
    assert.deepEqual(
      [good, aborted, withdrawn].map((log) => log.listStops(1)),
      [[3, 5], [5], [6]]
    )
  })

  it('stays within the limits of a manifest, however far back its target is', () => {
    const log = releases(40)
    const { replaces, ways } = log.returnTo(2)
    assert.deepEqual([replaces.length, ways.length], [MAX_REPLACED, MAX_WAYS])
    assert.deepEqual(
      [2, 3, 39].map((held) => log.listStops(held)),
      [[41], [41], [41]]
    )
  })

  it('is refused if an abort that it cannot replace would stop it', () => {
    assert.throws(() => releases(40).returnTo(2, 3), { kind: 'NoRollback' })
  })
})
