/** SPEC U43: `deploy --from`, with real repositories and bundles, but without peers. */
import assert from 'node:assert/strict'
import { mkdtempSync, readdirSync, readFileSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import * as fc from 'fast-check'
import { downloadContents, readPromoted } from '../../../../../node/authoring/application/promoted-contents.ts'
import { writeArchive } from '../../../../../node/authoring/application/release-archive.ts'
import { readWhole } from '../../../../../node/authoring/application/release-files.ts'
import { type FleetUpgrades, ReleaseHistory } from '../../../../../node/authoring/application/release-history.ts'
import { planRelease, type Release } from '../../../../../node/authoring/application/release-plan.ts'
import { readServiceFile, SERVICE_FILE } from '../../../../../node/authoring/application/service-file.ts'
import { findApplication } from '../../../../../node/authoring/pack/programs/programs.ts'
import { chooseGood, chooseOrigin, findMissedBreak } from '../../../../../node/cli/deploy/release/promotion.ts'
import { routeCorrections } from '../../../../../node/cli/deploy/release/promotion-advice.ts'
import { checkPromotion } from '../../../../../node/cli/deploy/release/promotion-checks.ts'
import { createArchive } from '../../../../../node/peer/bundles/archive.ts'
import { RECORD_FILE } from '../../../../../node/peer/bundles/release-record.ts'
import { Refusal, toRefusal } from '../../../../../src/errors.ts'
import { advise, commandsOf, type RemedyCommand, step, upstart } from '../../../../../src/remedy.ts'
import {
  DESCRIPTION_FILE,
  describeApplication,
  encodeDescriptions
} from '../../../../../src/upgrade/application/application-description.ts'
import { archiveOf, encodeModule } from '../../../../../src/upgrade/module-names.ts'
import { removeDirectory } from '../../../../harness/removal.ts'
import { Repository } from '../../../../harness/repository.ts'
import { FakeFleet } from '../../fake-fleet.ts'

const SETTINGS = 'name: Desk\ncommand: node server.js\nhosts: each\n'
const OBJECT = encodeModule('Desk', { role: 'program' }).slice(2)
const QUIET = { progress: () => undefined, failure: () => undefined }
const page = (first: string, last: string): string => `${first}\n2\n3\n4\n5\n${last}\n`

let top: string

/** A fleet of one peer, which runs whatever it was given last. */
class Fleet implements FleetUpgrades {
  readonly status = new FakeFleet().status
  readonly chain: FleetUpgrades['chain'][number][] = []
  readonly rivals = []
  readonly firstFaulty = undefined
  readonly #logged = this.status.log[0]!
  readonly #object = this.status.peers[0]!.objects['IntSet']!

  constructor() {
    const peer = { ...this.status.peers[0]!, release: '0.10.0', startId: 'first', objects: {}, waits: {} }
    Object.assign(this.status, { log: [], peers: [peer], health: [], pauses: [] })
  }

  get history(): ReleaseHistory {
    return new ReleaseHistory(this, 'Desk')
  }

  async deploy({ directory }: Repository, changes: Partial<Release['record']> = {}, past?: string): Promise<void> {
    const service = await readServiceFile(join(directory, SERVICE_FILE))
    const release = await planRelease(service, new Fleet(), {}, QUIET)
    await this.add({ ...release, record: { ...release.record, ...changes } }, past)
  }

  async add({ record, contents, definition: { programs, classes } }: Release, past?: string): Promise<void> {
    const archive = join(mkdtempSync(join(top, 'archive-')), 'code.tar')
    await writeArchive(contents.files, archive)
    const described = describeApplication(findApplication(programs[classes[0]!.object])!)
    const bytes = await createArchive(
      new Map([
        [RECORD_FILE, Buffer.from(JSON.stringify(record))],
        [DESCRIPTION_FILE, encodeDescriptions({ [OBJECT]: described })],
        [archiveOf(OBJECT), readFileSync(archive)]
      ])
    )
    const version = this.chain.length + 1
    const { needs, schedule } = classes[0]!
    const upgrade = {
      ...{ from: version === 1 ? null : 'Desk', to: 'Desk', object: OBJECT, needs, schedule },
      past: past === undefined ? 'subtype' : { module: past },
      transform: version === 1 ? null : encodeModule('Desk', { role: 'install' }).slice(2),
      interface: { methods: { http: {} } }
    }
    const { description } = contents
    const bundle = { pieces: ['0'.repeat(64)], length: bytes.length, pieceLength: bytes.length }
    const envelope = { hash: `h${version}`, content: { version, description, classes: [upgrade], bundle } }
    this.chain.push({ envelope, piece: async () => bytes } as never)
    const logged = { version, hash: envelope.hash, description, classes: [{ name: 'Desk', object: 'Desk', calls: {} }] }
    this.status.log.push({ ...this.#logged, ...logged, standing: 'good', application: 'release' })
    this.status.peers[0]!.objects = { Desk: { ...this.#object, phase: 'idle', version, target: 0, failed: [] } }
  }
}

describe('the promotion of a release', function () {
  this.timeout(60_000)
  let app: Repository
  let staging: Fleet
  let production: Fleet
  const { XDG_CACHE_HOME: usual } = process.env

  beforeEach(() => {
    top = mkdtempSync(join(tmpdir(), 'upstart-promotion-'))
    process.env['XDG_CACHE_HOME'] = join(top, 'cache')
    app = new Repository(join(top, 'app'))
    app.commit('start', { [SERVICE_FILE]: SETTINGS, 'server.js': page('old', 'old') })
    staging = new Fleet()
    production = new Fleet()
  })
  afterEach(() => {
    if (usual === undefined) delete process.env['XDG_CACHE_HOME']
    else process.env['XDG_CACHE_HOME'] = usual
    removeDirectory(top)
  })

  async function promote(checkout = app, named?: number) {
    const { history } = staging
    const promoted = await readPromoted(history, chooseOrigin(history, chooseGood(history, 'Desk', 'file'), named))
    const service = await readServiceFile(checkout.path(SERVICE_FILE))
    const retest = [step('go through staging')]
    const readContents = await downloadContents(promoted, service, mkdtempSync(join(top, 'scratch-')), retest)
    const release = await planRelease(service, production, { readContents }, QUIET)
    const terms = { name: 'staging', isNamed: named !== undefined, retest, flags: [] }
    return { promoted, release, notes: await checkPromotion(promoted, release, terms) }
  }

  /** Releases a branch to staging, and returns to the main branch. */
  async function stageBranch(files: Record<string, string> = { 'server.js': page('new', 'old') }): Promise<void> {
    app.git('checkout', '--quiet', '-b', 'idea')
    app.commit('try an idea', files)
    await staging.deploy(app)
    app.git('checkout', '--quiet', 'main')
  }

  function clone(...options: string[]): Repository {
    const directory = mkdtempSync(join(top, 'clone-'))
    app.git('clone', '--quiet', '--single-branch', ...options, `file://${app.directory}`, directory)
    return new Repository(directory)
  }

  it('U43: ships the files of the other fleet, even if the checkout has moved on', async () => {
    await staging.deploy(app)
    app.commit('later', { 'server.js': 'untested' })
    const { release, notes } = await promote()
    const shipped = release.contents.files.find(({ path }) => path === 'server.js')!
    assert.deepEqual([String(readWhole(shipped)), notes], [page('old', 'old'), []])
  })

  it('U43: refuses files that differ from the record of the release', async () => {
    await staging.deploy(app, { files: '0'.repeat(64) })
    await assert.rejects(promote(), { name: 'WrongBundle' })
  })

  it('U43: refuses a release that is not good there, or that no host runs', async () => {
    await staging.deploy(app)
    for (const standing of ['on trial', 'faulty', 'withdrawn'] as const) {
      staging.status.log[0]!.standing = standing
      await assert.rejects(promote(), { name: 'CheckFailed', problem: new RegExp(`is ${standing},`) })
    }
    staging.status.log[0]!.standing = 'on trial'
    await assert.rejects(promote(), {
      fix: /^try again after its soak.*tested it yourself.*upstart hasten 1 --context file$/
    })
    staging.status.peers[0]!.objects = {}
    await assert.rejects(promote(), { fix: /^wait for its outcome.*upstart wait 1 --context file$/ })
    staging.status.log[0]!.standing = 'good'
    await assert.rejects(promote(), { name: 'CheckFailed', problem: /is held back/ })
  })

  it('U43: refuses a branch that the checkout lacks, in every kind of clone, unless its version is named', async () => {
    await stageBranch()
    for (const checkout of [app, clone(), clone('--depth=1')])
      await assert.rejects(promote(checkout), { name: 'CheckFailed', fix: /through staging.*--from-version 1$/ })
    await assert.rejects(promote(app, 2), { name: 'CheckFailed', problem: /names version 2/, fix: /omit/ })
    await production.add((await promote(app, 1)).release)
    assert.equal((await promote()).release.isUnchanged, true)
  })

  it('U43: refuses uncommitted changes, unless the version is named', async () => {
    await staging.deploy(app.write({ 'server.js': 'edited' }))
    await assert.rejects(promote(), { name: 'CheckFailed', problem: /uncommitted/ })
    assert.deepEqual((await promote(app, 1)).notes, [])
  })

  it('U43: accepts what the build has changed, unless somebody has changed a file before it', async () => {
    app.commit('stamp', {
      [SERVICE_FILE]: `${SETTINGS}build: echo built >> stamp; touch new; rm -f old\n`,
      stamp: '',
      old: ''
    })
    await staging.deploy(app)
    app.git('commit', '--quiet', '--allow-empty', '--message=next')
    await staging.deploy(app)
    assert.deepEqual((await promote()).notes, [])
    app.git('update-index', '--assume-unchanged', 'server.js')
    for (const edited of ['stamp', 'server.js']) {
      app.git('reset', '--quiet', '--hard')
      rmSync(app.path('new'))
      await staging.deploy(app.write({ [edited]: 'edited' }))
      await assert.rejects(promote(), { name: 'CheckFailed', problem: /uncommitted/ })
    }
  })

  it('U43: does not take what the previous build has left for uncommitted work', async () => {
    app.commit('stamp', { [SERVICE_FILE]: `${SETTINGS}build: test -s stamp || echo built > stamp\n`, stamp: '' })
    await staging.deploy(app)
    await staging.deploy(app)
    assert.deepEqual((await promote()).notes, [])
    // The file now stems from another commit, and this build does not write it.
    app.git('commit', '--quiet', '--allow-empty', '--message=next')
    await staging.deploy(app)
    await assert.rejects(promote(), { name: 'CheckFailed', problem: /uncommitted/ })
  })

  it('U43: accepts a squash merge, and says so if nothing tells', async () => {
    await stageBranch()
    app.commit('other work', { 'server.js': page('old', 'new') })
    app.git('merge', '--quiet', '--squash', 'idea')
    app.commit('squashed')
    for (const checkout of [app, clone()]) assert.deepEqual((await promote(checkout)).notes, [])
    const shallow = clone('--depth=1')
    assert.match((await promote(shallow)).notes.join(), /could not be checked.*clone is shallow/)
    rmSync(shallow.path('.git'), { recursive: true })
    assert.match((await promote(shallow)).notes.join(), /could not be checked.*directory has no commit/)
  })

  it('U43: refuses a change that the checkout has reverted, also by hand, unless its version is named', async () => {
    await production.deploy(app)
    app.commit('a mistake', { 'server.js': page('new', 'old') })
    await staging.deploy(app)
    app.commit('other work', { 'server.js': page('new', 'new') })
    assert.deepEqual((await promote()).notes, [])
    app.commit('take it back', { 'server.js': page('old', 'new') })
    await assert.rejects(promote(), { name: 'CheckFailed', problem: /a change of server\.js .* has reverted/ })
    assert.deepEqual((await promote(app, 1)).notes, [])
  })

  it('U43: refuses a branch that was squashed and then reverted, also in a clone that lacks it', async () => {
    await stageBranch({ 'idea.js': 'new' })
    app.git('merge', '--quiet', '--squash', 'idea')
    app.commit('squashed')
    app.git('revert', '--no-edit', 'HEAD')
    for (const checkout of [app, clone()]) await assert.rejects(promote(checkout), { problem: /idea\.js .* reverted/ })
  })

  it('U43: takes neither a moved file, nor a change that this fleet already has, for a reverted change', async () => {
    app.commit('an old change', { 'server.js': page('new', 'old') })
    await production.deploy(app)
    app.commit('a new file', { 'new.js': 'new' })
    await staging.deploy(app)
    app.git('mv', 'new.js', 'moved.js')
    app.commit('later work', { 'server.js': page('old', 'old') })
    assert.deepEqual((await promote()).notes, [])
  })

  it('U43: a correction goes through the other fleet, and another canary does not', () => {
    const retest = [step('stage', upstart`deploy --context s`), step('promote', upstart`deploy --from s`)]
    const route = (command: RemedyCommand) => routeCorrections(advise('replace', 'correct it', command), retest)
    assert.deepEqual(route(upstart`deploy --migrate-without b`).flatMap(commandsOf), [
      'upstart deploy --context s',
      'upstart deploy --migrate-without b'
    ])
    assert.deepEqual(route(upstart`deploy --canary b`).flatMap(commandsOf), ['upstart deploy --canary b'])
  })

  it('U43: refuses a service file that lacks a volume or has another command, even if the version is named', async () => {
    await stageBranch({ [SERVICE_FILE]: `${SETTINGS}volumes: { uploads: /mnt/uploads }\n` })
    await assert.rejects(promote(app, 1), { name: 'CheckFailed', problem: /differs in "volumes.uploads"/ })
    app.write({ [SERVICE_FILE]: `${SETTINGS.replace('node', 'node -i')}volumes: { uploads: /mnt/uploads }\n` })
    await assert.rejects(promote(app, 1), { name: 'CheckFailed', problem: /differs in "command" from/ })
  })

  it('U43: lists each setting that differs, and no other', async () => {
    const common = `${SETTINGS}startsWithin: 90s\nsecrets: { file: /etc/desk.env, names: [KEY] }\n`
    app.commit('settings', {
      [SERVICE_FILE]: `${common}variables: { MODE: test, A: b }\nvolumes: { up: /mnt/a }\nhealthPath: /up\n`
    })
    await staging.deploy(app)
    app.write({
      [SERVICE_FILE]: `${common}variables: { MODE: live, A: b }\nvolumes: { up: /mnt/b }\nneeds: { network: true }\n`
    })
    assert.deepEqual((await promote()).notes.toSorted(), [
      'healthPath is not set here, but "/up" in the fleet staging',
      'needs.network is true here, but not set in the fleet staging',
      'variables.MODE is "live" here, but "test" in the fleet staging',
      'volumes.up is "/mnt/b" here, but "/mnt/a" in the fleet staging'
    ])
  })

  it('U43: lists other hosts and another schedule, but not the schedule of a first version', async () => {
    const settingsWith = (line: string) => ({ [SERVICE_FILE]: `${SETTINGS}schedule: ${line}\n` })
    await staging.deploy(app)
    await production.deploy(app)
    assert.deepEqual((await promote(app.write(settingsWith('immediately')))).notes, [])
    app.commit('second', { 'server.js': 'second' })
    const service = await readServiceFile(app.path(SERVICE_FILE))
    await staging.add(await planRelease(service, staging, {}, QUIET))
    assert.deepEqual((await promote()).notes, [])
    const [slower, ...others] = (await promote(app.write(settingsWith('{ after: { delay: 1h } }')))).notes
    assert.match(slower!, /^schedule is ".*60m.*" here, but "all peers.*" in the fleet staging$/)
    assert.deepEqual(others, [])
    production.status.peers[0]!.labels = { desk: 'here' }
    app.write({ [SERVICE_FILE]: `${SETTINGS.replace('each', 'one')}schedule: immediately\n` })
    assert.deepEqual((await promote()).notes, ['hosts is "one" here, but "each" in the fleet staging'])
  })

  it('U43: the advice for a fix that only this fleet has leads through the other fleet', async () => {
    await staging.deploy(app)
    app.commit('urgent fix', { fix: '' })
    await production.deploy(app)
    await assert.rejects(promote(), { name: 'StaleParent', fix: /^merge that commit: [^;]+; then go through staging;/ })
    const shallow = clone('--depth=1')
    await assert.rejects(promote(shallow), { name: 'StaleParent', fix: /git fetch;.*; then go through staging;/ })
    await staging.deploy(app)
    assert.deepEqual((await promote()).notes, [])
  })

  /** Each change adds a file of its own, so the files of a release or a checkout tell which changes it has. */
  const listChanges = (paths: readonly string[]): string[] => paths.filter((one) => one.startsWith('change-')).sort()
  const STEPS = ['commit', 'branch', 'stage', 'stage edits', 'hotfix', 'merge', 'squash', 'promote', 'promote']

  /** @returns what has become of each promotion */
  async function playHistory(steps: readonly string[]): Promise<string[]> {
    app = new Repository(mkdtempSync(join(top, 'app-')))
    app.commit('start', { [SERVICE_FILE]: SETTINGS, 'server.js': '' })
    staging = new Fleet()
    production = new Fleet()
    const listOwn = (): string[] => listChanges(readdirSync(app.directory))
    const outcomes: string[] = []
    let staged: string[] = []
    let running: string[] = []
    app.git('branch', 'idea')
    for (const fleet of [staging, production]) await fleet.deploy(app)
    for (const [at, what] of steps.entries()) {
      const change = { [`change-${at}`]: `${at}\n` }
      if (what === 'branch') app.git('checkout', '--quiet', 'idea')
      if (['commit', 'branch', 'hotfix'].includes(what)) app.commit(what, change)
      if (what === 'stage edits') app.write(change).git('add', '--all')
      if (what === 'merge') app.git('merge', '--quiet', '--no-edit', 'idea')
      if (what === 'squash') {
        app.git('merge', '--quiet', '--squash', 'idea')
        app.commit('squashed')
      }
      if (what === 'hotfix') await production.deploy(app)
      if (what === 'hotfix') running = listOwn()
      if (['branch', 'stage', 'stage edits'].includes(what)) {
        await staging.deploy(app)
        staged = listOwn()
        app.git('reset', '--quiet', '--hard')
        app.git('checkout', '--quiet', 'main')
      }
      if (what !== 'promote') continue
      const isSound = staged.every((one) => listOwn().includes(one)) && running.every((one) => staged.includes(one))
      const result = await promote().catch(toRefusal)
      outcomes.push(result instanceof Refusal ? result.code : 'shipped')
      if (result instanceof Refusal) assert.ok(!isSound, result.problem)
      if (result instanceof Refusal) continue
      assert.ok(isSound, `a checkout with [${listOwn()}] has replaced [${running}] with [${staged}]`)
      assert.deepEqual(listChanges(result.release.contents.files.map(({ path }) => path)), staged)
      await production.add(result.release)
      running = staged
    }
    return outcomes
  }

  for (const [numRuns, tag] of [
    [6, ''],
    [150, ' @long']
  ] as const)
    it(`U43: ships nothing that the checkout lacks and takes back no fix, in ${numRuns} random histories${tag}`, async () => {
      const histories = fc.array(fc.constantFrom(...STEPS), { minLength: 6, maxLength: 9 })
      const outcomes = new Set<string>()
      const play = async (steps: string[]): Promise<void> => {
        for (const one of await playHistory([...steps, 'promote'])) outcomes.add(one)
      }
      await fc.assert(fc.property(fc.noBias(histories), play), { seed: 1, numRuns })
      assert.deepEqual([...outcomes].sort(), ['CheckFailed', 'StaleParent', 'shipped'])
    }).timeout(600_000)

  it('U43: finds a breaking change until this fleet has its adapter', async () => {
    const breaking = { adapter: 'a'.repeat(64) }
    for (const fleet of [staging, production]) await fleet.deploy(app)
    app.commit('new API', { api: '2' })
    await staging.deploy(app, breaking, 'Desk.past.js')
    const { promoted } = await promote()
    assert.equal((await findMissedBreak(promoted, production.history))?.version, 2)
    await production.deploy(app, { ...breaking, commit: null }, 'Desk.past.js')
    assert.equal(await findMissedBreak(promoted, production.history), undefined)
  })
})
