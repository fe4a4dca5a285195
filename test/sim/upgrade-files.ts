/** Writes upgrade files in the form that `pack` and `deploy` give them, and runs scenarios that use those files. */
import assert from 'node:assert/strict'
import { hash } from 'node:crypto'
import { mkdtempSync } from 'node:fs'
import { rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { createArchive } from '../../node/peer/bundles/archive.ts'
import { writeUpgradeFile } from '../../node/peer/bundles/upgrade-file.ts'
import { perform, type Run } from '../../sim/runs/outcome.ts'
import { type Loaded, loadScenario } from '../../sim/scenario-file/files.ts'
import { HTTP_METHOD } from '../../src/http-method.ts'
import { parseEntry, signEntry } from '../../src/trust/signed-metadata.ts'
import { DESCRIPTION_FILE, type WrittenDescription } from '../../src/upgrade/application/application-description.ts'
import { independentSchedule } from '../../src/upgrade/application/independent-hosts.ts'
import type { ClassUpgrade } from '../../src/upgrade/manifest.ts'
import { SETTINGS_FILE } from '../../src/upgrade/rehearsal-settings.ts'
import { FAR, testManifest } from '../src/upgrade/fleet.ts'

export const RELEASE: ClassUpgrade = {
  from: 'Till',
  to: 'Till',
  object: 'Till.object.js',
  interface: { methods: { [HTTP_METHOD]: { kind: 'mutator' } }, calls: {} },
  transform: 'Till.upstart-install.js',
  future: null,
  past: 'subtype',
  schedule: independentSchedule()
}

interface Contents extends Partial<ClassUpgrade> {
  description?: Partial<WrittenDescription>
  rehearse?: 'canaries' | 'all'
  replaces?: string[]
}

export class UpgradeFiles {
  readonly folder = mkdtempSync(join(tmpdir(), 'upstart-sim-'))

  /** Writes `vVERSION.upgrade`, and returns the hash of its entry. By default, it is a release with data on each host. */
  async write(version: number, { description, rehearse, replaces, ...fields }: Contents = {}): Promise<string> {
    const upgrade = { ...RELEASE, ...fields }
    const documents = {
      [DESCRIPTION_FILE]: { modules: { [upgrade.object]: { requires: [], data: ['sales.db'], ...description } } },
      [SETTINGS_FILE]: { classes: { [upgrade.to]: { peers: rehearse } } }
    }
    const members = Object.entries(documents).map(([name, one]) => [name, Buffer.from(JSON.stringify(one))] as const)
    const archive = await createArchive(new Map(members))
    const sha256 = hash('sha256', archive)
    const bundle = { length: archive.length, sha256, pieceLength: 262_144, pieces: [sha256] }
    const manifest = testManifest('c'.repeat(64), {
      version,
      bundle,
      classes: [upgrade],
      ...(replaces && { replaces })
    })
    const entry = signEntry(manifest, FAR, [])
    await writeUpgradeFile(join(this.folder, `v${version}.upgrade`), entry, [archive], archive.length)
    return parseEntry(entry).hash
  }

  async load(fields: object): Promise<Loaded> {
    const path = join(this.folder, 'plan.yaml')
    await writeFile(path, JSON.stringify({ peers: 4, groups: { size: 0 }, writes: 1, ...fields }))
    return await loadScenario(path, [])
  }

  /** Runs a scenario, and checks that it breaks no rule. */
  async play(fields: object): Promise<Run> {
    const { document, enclosed } = await this.load(fields)
    const run = perform({ document, enclosed, seed: 1, variant: {}, commit: 'none', scenario: 'calm' })
    assert.deepEqual(
      run.outcome.violations.map(({ rule, text }) => `${rule}: ${text}`),
      []
    )
    return run
  }

  remove(): Promise<void> {
    return rm(this.folder, { recursive: true })
  }
}
