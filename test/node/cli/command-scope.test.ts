import assert from 'node:assert/strict'
import { cp, mkdir, readFile, rename, writeFile } from 'node:fs/promises'
import { programOf } from '../../../node/cli/command-line.ts'
import { CommandScope, type Selection } from '../../../node/cli/command-scope.ts'
import { FleetContext } from '../../../node/cli/context/context-file.ts'
import { remedyLines } from '../../../node/cli/remedy-text.ts'
import { Refusal } from '../../../src/errors.ts'
import { advise, formatRemedy, ITS_HOST, option, step, upstart, withFix } from '../../../src/remedy.ts'
import { ContextFleet } from './context-fleet.ts'
import { ADDRESS } from './fake-fleet.ts'
import { inProcess } from './in-process.ts'

const program = programOf()

function scopeOf(flags: Record<string, string>, more: Partial<Selection> = {}): CommandScope {
  const scope = new CommandScope(program, () =>
    '--root' in flags ? undefined : { isPractice: false, hosts: [], pathOf: String }
  )
  const repeated = new Map(Object.entries(flags).map(([flag, value]) => [flag, [value]]))
  scope.selection = { flags: repeated, isOnHost: '--data' in flags, ...more }
  return scope
}

describe('the selection in printed commands', () => {
  const staging = scopeOf({ '--context': 's.yaml' })

  it('C83: commands in sentences get it, also across a line break, and other words do not', () => {
    const text = 'see "upstart host\n  update", or run: upstart run Shop -- ls. This release of upstart is old'
    const scoped =
      'see "upstart host\n  update --context s.yaml", or run: upstart run --context s.yaml Shop -- ls. This release of upstart is old'
    assert.equal(staging.scopeText(text), scoped)
    assert.equal(staging.scopeText(scoped), scoped)
    assert.equal(scopeOf({ '--context': 'a b' }).scopeText('upstart undo'), "upstart undo --context 'a b'")
  })

  it('C83: a command for a host gets no path of this machine, but the step after it does', () => {
    const look = step('see why the peer does not start', upstart`doctor`, { at: 'host', peer: 'p', name: 'web-1' })
    const remedy = [option('repair', null, look, step('', upstart`rescue Shop`, ITS_HOST), step('', upstart`doctor`))]
    const expected = structuredClone(remedy)
    expected[0]!.steps[2]!.command!.argv.push('--context', 's.yaml')
    assert.deepEqual(staging.scopeJson(withFix(remedy)), withFix(expected))
    const lines = remedyLines(remedy, 44, 'fix: ').join('\n')
    assert.equal(staging.scopeText(lines), `${lines} --context s.yaml`)
  })

  it('C83: a command for a peer of a practice fleet gets its data directory', () => {
    const hosts = [{ name: 'shop-1', address: ADDRESS }] as FleetContext['hosts']
    const scope = new CommandScope(program, () => ({ isPractice: true, hosts, pathOf: (name) => `peers/${name}` }))
    const place = { at: 'host', peer: 'p', name: 'shop-1' } as const
    for (const name of ['discard', 'rescue']) {
      const remedy = advise('repair', 'run', upstart`${name} Shop`, place)
      const expected = advise('repair', 'run', upstart`${name} --data peers/shop-1 Shop`, place)
      assert.deepEqual(scope.scopeJson(withFix(remedy)), withFix(expected))
    }
  })

  it('C83: on a host, the data directory is repeated for that host only', () => {
    const scope = scopeOf({ '--data': 'd' })
    const other = formatRemedy(advise('repair', '', upstart`rescue Shop`, { at: 'host', peer: 'p', name: 'web-2' }))
    assert.equal(scope.scopeText('upstart rescue Shop'), 'upstart rescue --data d Shop')
    for (const text of [other, 'upstart leave web-2', 'upstart logs Shop --host web-2'])
      assert.equal(scope.scopeText(text), text)
  })

  it('C83: a command keeps its own peer, and one without --root avoids the context file of another fleet', () => {
    const scope = scopeOf({ '--root': 'r', '--peer': 'p' })
    assert.equal(scope.scopeText('upstart status --peer q'), 'upstart status --root r --peer q')
    assert.equal(scope.scopeText('upstart tasks Shop --end 1'), 'upstart tasks --context none Shop --end 1')
  })

  it('C83: a command that names the context file of another fleet gets no flag of this one', () => {
    const scope = scopeOf({ '--root': 'r', '--peer': 'p', '--from': 's.yaml' })
    const advice = withFix(advise('wait', '', upstart`wait 2 --context s.yaml`))
    assert.deepEqual(scope.scopeJson(advice), advice)
  })

  it('C83: a named service is added unless the command names one, and quoted fields stay as they are', () => {
    const scope = scopeOf({}, { service: { name: 'Shop', path: 'shop' } })
    const next = ['upstart deploy --force', 'upstart deploy blog', 'upstart undo --to 2', 'upstart secrets FILE']
    assert.deepEqual(scope.scopeJson({ next, description: 'Run upstart deploy' }), {
      next: ['upstart deploy shop --force', next[1], 'upstart undo Shop --to 2', 'upstart secrets --service shop FILE'],
      description: 'Run upstart deploy'
    })
  })
})

describe('the selection of a command line', function () {
  this.timeout(60_000)
  const STAGING = 'staging/upstart-fleet.yaml'
  let fleet: ContextFleet

  before(async () => {
    fleet = await ContextFleet.create()
    await (await FleetContext.read(fleet.path('upstart-fleet.yaml'))).saveHosts({
      name: 'a',
      group: 'g',
      address: ADDRESS
    })
    await cp(fleet.path('.upstart'), fleet.path('staging/.upstart'), { recursive: true })
    await writeFile(fleet.path(STAGING), await readFile(fleet.path('upstart-fleet.yaml')))
    await mkdir(fleet.path('blog'))
    for (const [directory, name] of Object.entries({ '.': 'Shop', blog: 'Blog' }))
      await writeFile(fleet.path(`${directory}/upstart-service.yaml`), `name: ${name}\ncommand: serve\nhosts: each\n`)
  })
  afterEach(() => delete process.env['UPSTART_CONTEXT'])
  after(() => fleet.close())

  /** Returns the advice of a command whose connection is refused, after checking that the text and the JSON agree. */
  async function readAdvice(line: string): Promise<string> {
    const refuse = async (): Promise<never> => {
      throw new Refusal('StaleParent', 'it is refused', { fix: advise('retry', '', upstart`deploy`) })
    }
    const run = (...more: string[]) => inProcess(fleet.directory, [...line.split(' '), ...more], 'upstart', refuse)
    const advice = JSON.parse((await run('--json')).out).error.remedy[0].steps[0].command.argv.join(' ')
    const { error } = await run()
    assert.ok(error.endsWith(`${advice}\n`), error)
    return advice
  }

  it('C83: the default fleet and the default service add nothing', async () => {
    for (const line of ['status', 'status --context upstart-fleet.yaml', 'status --host a', 'deploy .', 'undo Shop'])
      assert.equal(await readAdvice(line), 'upstart deploy', line)
  })

  it('C83: flags are repeated', async () => {
    const root = `--root staging/.upstart/root.json --peer ${ADDRESS}`
    for (const flags of [
      `--context ${STAGING}`,
      root,
      '--ticket .upstart/operator.ticket --identity .upstart/operator'
    ])
      assert.equal(await readAdvice(`status ${flags}`), `upstart deploy ${flags}`)
  })

  it('C83: a variable is repeated as a flag, and a flag that overrides it is repeated too', async () => {
    process.env['UPSTART_CONTEXT'] = STAGING
    assert.equal(await readAdvice('status'), `upstart deploy --context ${STAGING}`)
    assert.equal(await readAdvice('status --context upstart-fleet.yaml'), 'upstart deploy --context upstart-fleet.yaml')
  })

  it('C83: a pasted command is refused where the context files are only in subdirectories', async () => {
    const context = fleet.path('upstart-fleet.yaml')
    const moved = fleet.path('blog/upstart-fleet.yaml')
    await rename(context, moved)
    try {
      assert.match((await fleet.upstart('undo Shop', 2)).error.message, /pass --context FILE/)
    } finally {
      await rename(moved, context)
    }
  })

  it('C83: a variable is repeated on a host, whose own peer a pasted command would ask', async () => {
    const context = fleet.path('upstart-fleet.yaml')
    const moved = fleet.path('blog/upstart-fleet.yaml')
    await writeFile(fleet.path('peer.yaml'), 'data: data\nroot: root.json\n')
    await rename(context, moved)
    Object.assign(process.env, { UPSTART_CONTEXT: STAGING, UPSTART_PEER_CONFIG: fleet.path('peer.yaml') })
    try {
      assert.equal(await readAdvice('status'), `upstart deploy --context ${STAGING}`)
    } finally {
      delete process.env['UPSTART_PEER_CONFIG']
      await rename(moved, context)
    }
  })

  it('C83: another service is repeated', async () => {
    assert.equal(await readAdvice('deploy blog'), 'upstart deploy blog')
    assert.equal(await readAdvice('undo Blog'), 'upstart deploy --service Blog')
  })
})
