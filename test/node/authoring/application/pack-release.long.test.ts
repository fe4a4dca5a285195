/** SPEC U36: the bundles of a large application, without peers. The tests follow one application, so each depends on those before it. */
import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { mkdtempSync, readFileSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { Readable } from 'node:stream'
import { text } from 'node:stream/consumers'
import { pathToFileURL } from 'node:url'
import { packRelease } from '../../../../node/authoring/application/pack-release.ts'
import { planRelease } from '../../../../node/authoring/application/release-plan.ts'
import { readServiceFile } from '../../../../node/authoring/application/service-file.ts'
import { buildLog, unpackUpgrade } from '../../../../node/authoring/pack/parent-files.ts'
import { writeRollback } from '../../../../node/authoring/pack/rollback/rollback-file.ts'
import { filesOf } from '../../../../node/base/sqlite/object-state.ts'
import { FleetCode } from '../../../../node/cli/authoring/fleet-code.ts'
import type { RemoteUpgrade } from '../../../../node/peer/bundles/remote-upgrade.ts'
import { openUpgradeFile, type UpgradeFile } from '../../../../node/peer/bundles/upgrade-file.ts'
import { readAssets, readRestoredAssets } from '../../../../node/platform/applications/assets/archived-assets.ts'
import {
  applicationOf,
  codeOf,
  installCode,
  rollbackTo
} from '../../../../node/platform/applications/sandbox/application.ts'
import findLastingStrays from '../../../../node/platform/applications/sandbox/lasting-strays.ts'
import { PEER_RUNTIME } from '../../../../node/platform/applications/sandbox/runtime-offer.ts'
import { unpackRollback } from '../../../../node/platform/rehearsal/rollback.ts'
import { FEATURES } from '../../../../src/upgrade/application/application-description.ts'
import { decodeVersion } from '../../../../src/upgrade/version-facts.ts'
import { removeDirectory } from '../../../harness/removal.ts'
import { Repository } from '../../../harness/repository.ts'
import { FAR, testFleet } from '../../../src/upgrade/fleet.ts'
import { FakeFleet } from '../../cli/fake-fleet.ts'

const FILE = 'upstart-service.yaml'
const SETTINGS = 'name: Desk\ncommand: node server.js\ninclude: [packages]\nhosts: each\n'
const ASSETS = { directories: { '/static/': 'public' } }
const FLEET = 'f'.repeat(64)
/** It is too large for the command to hold it in memory. */
const PACKAGE = randomBytes(17 * 2 ** 20)

describe('the bundles of a large application', function () {
  this.timeout(300_000)
  let top: string
  let app: Repository
  const { XDG_CACHE_HOME: usual } = process.env
  const { status } = new FakeFleet()
  const logged = status.log[0]!
  const peer = status.peers[0]!
  const files: UpgradeFile[] = []

  before(() => {
    top = mkdtempSync(join(tmpdir(), 'upstart-bundles-'))
    process.env['XDG_CACHE_HOME'] = join(top, 'cache')
    writeFileSync(join(top, 'root.json'), testFleet().rootBytes)
    app = new Repository(join(top, 'app')).write({ '.gitignore': 'packages\n', 'packages/large': PACKAGE })
    app.write({ [FILE]: `${SETTINGS}assets: { /static/: public }\n` })
    Object.assign(status, { log: [], peers: [Object.assign(peer, { objects: {}, waits: {} })] })
  })
  after(async () => {
    if (usual === undefined) delete process.env['XDG_CACHE_HOME']
    else process.env['XDG_CACHE_HOME'] = usual
    for (const file of files) await file.close()
    removeDirectory(top)
  })

  const bundleOf = (version: number): string => join(top, 'bundles', files[version - 1]!.envelope.content.bundle.sha256)
  const moduleOf = (version: number): string =>
    join(bundleOf(version), files[version - 1]!.envelope.content.classes[0]!.object)

  /** Adds a version to the fleet, and returns what it refers to. */
  async function inject(path: string) {
    const file = await openUpgradeFile(path)
    await file.verify()
    const { hash, content } = file.envelope
    const { version, replaces = [], bundle, classes } = content
    files.push(file)
    await unpackUpgrade(path, bundleOf(version))
    const named = [{ name: 'Desk', object: 'Desk', calls: {} }]
    status.log.push({ ...logged, version, hash, replaces, classes: named, available: true })
    const numbers = (hashes: readonly string[]) =>
      status.log.filter((one) => hashes.includes(one.hash)).map((one) => one.version)
    const shared = decodeVersion(classes[0]!).sharedCode
    return {
      isSmall: bundle.length < PACKAGE.length / 4,
      files: numbers(shared.files),
      rollback: numbers(shared.rollback)
    }
  }

  async function plan() {
    const code = new FleetCode(() => assert.fail('there is no other peer'), { root: join(top, 'root.json') }, status)
    const chain = files.map(({ envelope, piece }): RemoteUpgrade => ({ ...code.open(envelope), piece }))
    const fleet = { status, chain, rivals: [], firstFaulty: undefined }
    const quiet = { progress: () => undefined, failure: () => undefined }
    return { fleet, release: await planRelease(await readServiceFile(app.path(FILE)), fleet, {}, quiet) }
  }

  async function deploy(name: string) {
    app.commit(`Say ${name}`, { 'server.js': name, 'public/app.js': name })
    const { fleet, release } = await plan()
    const out = join(top, `${name}.upgrade`)
    await packRelease(release, fleet, { fleet: FLEET, out, expiresMs: FAR, hasRollback: true })
    return await inject(out)
  }

  async function undo() {
    const { envelope: upgrade, bundle } = files.at(-1)!
    const out = join(top, `undo-${files.length}.upgrade`)
    await writeRollback({ upgrade, bundle: bundle(), out, expiresMs: FAR, signers: async () => [] })
    return await inject(out)
  }

  /** Installs the files as a new host does, and returns the directory of that attempt. */
  async function assertInstalls(module: string, name: string): Promise<string> {
    const attempt = mkdtempSync(join(top, 'attempt-'))
    const directory = filesOf(attempt, 'object')
    Object.assign(globalThis, { [PEER_RUNTIME]: { applicationOf, rollbackTo } })
    const imported = await import(pathToFileURL(module).href).finally(() =>
      Reflect.deleteProperty(globalThis, PEER_RUNTIME)
    )
    await installCode(codeOf(imported.default)!, directory)
    assert.equal(readFileSync(join(directory, 'server.js'), 'utf8'), name)
    assert.ok(readFileSync(join(directory, 'packages/large')).equals(PACKAGE))
    return attempt
  }

  async function listAssets(assets: ReturnType<typeof readAssets>): Promise<string[]> {
    const found: string[] = []
    for await (const { paths, contents } of assets) found.push(`${paths} ${await text(Readable.from(contents))}`)
    return found
  }

  it('U36: a change of one line is a small bundle, whose rollback refers to the previous release', async () => {
    assert.deepEqual(await deploy('a'), { isSmall: false, files: [], rollback: [] })
    assert.deepEqual(await deploy('b'), { isSmall: true, files: [1], rollback: [1] })
    assert.deepEqual(await deploy('c'), { isSmall: true, files: [1], rollback: [1, 2] })
    assert.equal((await plan()).release.isUnchanged, true)
    assert.deepEqual(await listAssets(readAssets(moduleOf(3), 'Desk', ASSETS)), ['/static/app.js c'])
  })

  it('C68: the search names the stray files that the next release does not list', async () => {
    const attempt = await assertInstalls(moduleOf(3), 'c')
    for (const name of ['upload.png', 'notes.db']) writeFileSync(join(filesOf(attempt, 'object'), name), 'new')
    const { files: strays, fix } = await findLastingStrays(attempt, moduleOf(3), { data: ['notes.db'], scratch: [] })
    assert.deepEqual(strays, [{ path: 'upload.png', bytes: 3 }])
    assert.match(fix!, /data: \[notes\.db, upload\.png\]/)
    writeFileSync(join(filesOf(attempt, 'object'), 'htpasswd'), '')
    const rules = { data: ['htpasswd/'], scratch: [] }
    const mistaken = await findLastingStrays(attempt, moduleOf(3), rules, rules)
    assert.deepEqual(mistaken.notDirectories, ['htpasswd'])
    assert.match(mistaken.fix!, /data: \[\{ file: htpasswd \}, /)
  })

  it('U36: the rollback finds the previous files, in a rehearsal and as a version', async () => {
    const log = buildLog(
      FLEET,
      files.map(({ envelope }) => envelope)
    )
    const pathOf = async (sha256: string) => join(top, 'bundles', sha256)
    const into = join(top, 'rehearsal')
    const { schema } = (await unpackRollback(log.chain[2]!, pathOf, log.schema, into))!
    const { upgrade } = schema.at('Desk', 4)!
    await assertInstalls(join(into, upgrade.object), 'b')
    assert.deepEqual(await listAssets(readRestoredAssets(bundleOf(3), upgrade)), ['/static/app.js b'])
    assert.deepEqual(await undo(), { isSmall: true, files: [1, 2], rollback: [] })
    assert.deepEqual(await listAssets(readAssets(moduleOf(4), 'Desk', ASSETS)), ['/static/app.js b'])
  })

  it('U36: the release after a rollback refers to the same bundles, and can be rolled back too', async () => {
    assert.deepEqual(await deploy('d'), { isSmall: true, files: [1], rollback: [1, 2] })
    await undo()
    await assertInstalls(moduleOf(6), 'b')
  })

  it('U36: a release brings all of its files if no reachable peer has the bundle that held them', async () => {
    delete status.log[0]!.available
    assert.deepEqual(await deploy('f'), { isSmall: false, files: [], rollback: [] })
  })

  it('U36: a release takes no files from a forgotten bundle, so the peers can delete it after the next one', async () => {
    for (const file of files.splice(0)) await file.close()
    status.log = []
    app.write({ [FILE]: SETTINGS })
    await deploy('h')
    status.log[0]!.ordered = ['forget']
    assert.deepEqual(await deploy('i'), { isSmall: false, files: [], rollback: [1] })
    assert.deepEqual(await deploy('j'), { isSmall: true, files: [2], rollback: [2] })
  })

  it('S57: a release and the rollback to it name a feature only if release 0.6.0 lacks it', async () => {
    const required = (): readonly string[] => decodeVersion(files.at(-1)!.envelope.content.classes[0]!).requiredFeatures
    app.write({ [FILE]: `${SETTINGS}assets: { /static/: public }\n` })
    await deploy('x')
    assert.deepEqual(required(), [])
    // No feature is that new yet, so the test lets one pose as such.
    const feature = FEATURES.assets as { since: string }
    const { since } = feature
    feature.since = '0.7.0'
    try {
      await deploy('y')
      assert.deepEqual(required(), ['assets'])
      app.write({ [FILE]: SETTINGS })
      await deploy('z')
      assert.deepEqual(required(), [])
      await undo()
      assert.deepEqual(required(), ['assets'])
    } finally {
      feature.since = since
    }
  })
})
