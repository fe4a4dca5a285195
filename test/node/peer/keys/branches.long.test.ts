/** Runs the commands of a fleet in real git repositories, and changes branches. */
import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { mkdtempSync, readFileSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { readServiceFile } from '../../../../node/authoring/application/service-file.ts'
import { readSecrets } from '../../../../node/cli/applications/secrets/secrets-input.ts'
import { FleetContext } from '../../../../node/cli/context/context-file.ts'
import { openTrust } from '../../../../src/trust/trust.ts'
import { readPage } from '../../../docs/pages.ts'
import { removeDirectory } from '../../../harness/removal.ts'
import { ContextFleet } from '../../cli/context-fleet.ts'
import { inProcess } from '../../cli/in-process.ts'

const IDENTITY = 'git() { command git -c user.name=test -c user.email=test@example.org "$@"; }'
const OLDER_BRANCH = 'git init -q -b main . && git commit -q --allow-empty -m first && git branch older'
const COMMIT = 'git add -A && git commit -qm next'

const shellIn = (directory: string, line: string): string =>
  execFileSync('sh', ['-c', `${IDENTITY}; ${line}`], { cwd: directory, encoding: 'utf8', stdio: 'pipe' })

describe('the keys of a fleet and the branches of its repository', function () {
  this.timeout(120_000)
  let top: string
  const shell = (line: string, directory = 'app'): string => shellIn(join(top, directory), line)
  const upstart = (line: string, directory = 'app') => inProcess(join(top, directory), line.split(' '), 'upstart')
  const stageOnOlder = (directory = 'app'): string =>
    shell('git checkout -q older && git add -A && git ls-files', directory)

  beforeEach(async () => {
    top = mkdtempSync(join(tmpdir(), 'upstart-branches-'))
    shell(`mkdir -p app/staging && cd app && ${OLDER_BRANCH}`, '.')
    await upstart('fleet new shop')
    await upstart('fleet new staging', 'app/staging')
    shell(COMMIT)
  })
  afterEach(() => removeDirectory(top))

  it('C84: an older branch stages no key of a new fleet, also in a subdirectory', () => {
    assert.match(shell('git ls-files'), /^staging\/\.upstart\/root\.json$/m)
    assert.equal(stageOnOlder(), '')
  })

  it('C84: any command protects an existing repository, and a listed key outside of .upstart, once', async () => {
    shell('rm -r .git/info && mv .upstart/release signer && echo /signer > .gitignore')
    shell(`sed -i 's|.upstart/release|signer|' upstart-fleet.yaml && ${COMMIT}`)
    await upstart('status')
    const rules = shell('cat .git/info/exclude')
    await upstart('status')
    assert.equal(shell('cat .git/info/exclude'), rules)
    assert.equal(stageOnOlder(), '')
  })

  it('C84: a command in a linked work tree protects the keys that a new clone gets later', async () => {
    shell('git clone -q app clone && cd clone && git worktree add -q --detach ../linked', '.')
    await upstart('status', 'linked')
    for (const directory of ['linked', 'clone']) {
      shell('cp ../app/.upstart/release .upstart/', directory)
      assert.equal(stageOnOlder(directory), '')
      shell('git checkout -q --detach', directory)
    }
  })

  it('C84: the command that the manual gives a colleague protects the keys that she has copied to her clone', async () => {
    const [, command] = /In her own checkout.*? runs `upstart (\w+)`/.exec(readPage('docs/tasks/keys.md'))!
    shell('git clone -q app clone && cp app/.upstart/release app/.upstart/operator clone/.upstart/', '.')
    await upstart(command!, 'clone')
    assert.equal(stageOnOlder('clone'), '')
  })

  it('C84: a secrets file that git ignores is ignored on an older branch too', async () => {
    const settings =
      'name: Shop\ncommand: serve\nhosts: each\nsecrets: { file: /etc/upstart-peer/shop.env, names: [A] }'
    shell(`echo '${settings}' > upstart-service.yaml && echo '*.env' > .gitignore && ${COMMIT}`)
    shell('echo A=secret > production.env')
    const service = await readServiceFile(join(top, 'app/upstart-service.yaml'))
    await readSecrets(service, join(top, 'app/production.env'), [])
    assert.equal(stageOnOlder(), '')
  })

  it('C84: doctor reports a staged key, and a committed one until it is replaced', async () => {
    const examine = async () => JSON.parse((await upstart('doctor --json')).out).findings ?? []
    assert.deepEqual(await examine(), [])
    shell('git add -f .upstart/release')
    const [staged, ...others] = await examine()
    assert.deepEqual([staged.grade, staged.text, others], ['bad', 'git tracks the private key .upstart/release', []])
    const commit = shell('git commit -qm key && git rev-parse --short HEAD').trim()
    shell(`${staged.remedy[0].steps[0].command.argv.join(' ')} && git commit -qm removed`)
    assert.equal((await examine())[0].text, `commit ${commit} contains the private key .upstart/release`)
    shell('rm .upstart/release*')
    await upstart('keygen .upstart/release')
    assert.deepEqual(await examine(), [])
  })
})

describe('a root file that git tracks', function () {
  this.timeout(120_000)
  let fleet: ContextFleet

  before(async () => {
    fleet = await ContextFleet.create()
  })
  after(() => fleet.close())

  it('C84: a newer root blocks no checkout, is known offline, and can be committed', async () => {
    const readVersion = async (): Promise<number> =>
      openTrust(readFileSync((await FleetContext.read(fleet.path('upstart-fleet.yaml'))).root)).root.version
    await fleet.start('a')
    shellIn(fleet.directory, `${OLDER_BRANCH} && git add .upstart upstart-fleet.yaml && git commit -qm fleet`)
    await fleet.upstart('root rotate --sign .upstart/root -o next.json')
    const { error } = await inProcess(fleet.directory, ['inject', 'next.json'], 'upstart')
    shellIn(fleet.directory, 'git checkout -q older && git checkout -q main')
    assert.equal(await readVersion(), 2)
    const offline = 'root rotate --context none --root .upstart/root.json --sign .upstart/root -o third.json --json'
    assert.equal(JSON.parse((await inProcess(fleet.directory, offline.split(' '), 'upstart')).out).version, 3)

    writeFileSync(fleet.path('.upstart/newest-root.json'), '[')
    assert.equal(await readVersion(), 1)
    await fleet.upstart(/to commit that root, run: upstart (.*)/.exec(error)![1]!)
    assert.equal(openTrust(readFileSync(fleet.path('.upstart/root.json'))).root.version, 2)
  })
})
