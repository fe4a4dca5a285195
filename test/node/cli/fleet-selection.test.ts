import assert from 'node:assert/strict'
import { appendFile, lchown, mkdir, readFile, rm, symlink, writeFile } from 'node:fs/promises'
import type { Connect } from '../../../node/cli/connection.ts'
import { FleetContext } from '../../../node/cli/context/context-file.ts'
import { Refusal } from '../../../src/errors.ts'
import { openTrust } from '../../../src/trust/trust.ts'
import { ContextFleet } from './context-fleet.ts'
import { ADDRESS, FakeFleet } from './fake-fleet.ts'
import { inProcess } from './in-process.ts'

const OTHER = ADDRESS.replace('/tcp/1/', '/tcp/2/')

describe('the context file', function () {
  this.timeout(60_000)
  let fleet: ContextFleet
  let fake: FakeFleet
  let file: string
  let reached: { peers: readonly string[]; ticket: unknown }[]

  beforeEach(async () => {
    fleet = await ContextFleet.create()
    file = fleet.path('upstart-fleet.yaml')
    await (await FleetContext.read(file)).saveHosts({ name: 'a', group: 'shop', address: ADDRESS })
    await mkdir(fleet.path('below'))
    fake = new FakeFleet()
    fake.trust = openTrust(await readFile(fleet.path('.upstart/root.json')))
    reached = []
  })
  afterEach(async () => {
    delete process.env['UPSTART_PEER']
    await fleet.close()
  })

  function upstart(line: string) {
    const connect: Connect = (_, peers, credentials) => {
      reached.push({ peers, ticket: credentials?.ticket })
      return fake.connect()
    }
    return inProcess(fleet.path('below'), line.split(' '), 'upstart', connect)
  }

  it('C60: supplies the root, peers, ticket and keys in subdirectories, and a command that changes the fleet prints its name', async () => {
    assert.equal((await upstart('status')).error, '')
    const { code, error } = await upstart('approve 1')
    assert.deepEqual([code, error], [0, `fleet shop (${fake.trust!.fleet.slice(0, 16)})\n`])
    assert.deepEqual(reached.at(-1), { peers: [ADDRESS], ticket: '../.upstart/operator.ticket' })
    assert.equal(fake.injected.length, 1)
  })

  it('C60: an operator who has the keys but no ticket is given the command that writes it where the file expects it', async () => {
    const connect: Connect = async (_, __, credentials) => {
      if (credentials === undefined) throw new Refusal('NotAdmitted', 'it has sent no ticket')
      return await fake.connect()
    }
    const run = (words: string[]) => inProcess(fleet.path('below'), [...words, '--json'], 'upstart', connect)
    const readAdvice = async (command: string): Promise<string[]> =>
      JSON.parse((await run([command])).out).error.remedy[0].steps[0].command.argv
    await rm(fleet.path('.upstart/operator.ticket'))
    const advice = await readAdvice('status')
    assert.deepEqual(await readAdvice('renew'), advice)
    assert.equal((await run(advice.slice(1))).code, 0)
    assert.equal((await run(['status'])).code, 0)
  })

  it('C60: a variable overrides its peers, and a flag overrides the variable', async () => {
    process.env['UPSTART_PEER'] = OTHER
    await upstart('status')
    await upstart(`status --peer ${ADDRESS}`)
    assert.deepEqual(
      reached.map(({ peers }) => peers),
      [[OTHER], [ADDRESS]]
    )
  })

  it('C60: is ignored entirely for another fleet', async () => {
    await upstart('keygen me')
    await upstart('root new --open --root me.pub --sign me')
    assert.equal((await upstart('status --root root.json')).code, 2)
    const { out } = await upstart(`pause --root root.json --peer ${OTHER} --json`)
    assert.equal(JSON.parse(out).error.name, 'Unsigned')
    await upstart(`status --root root.json --peer ${OTHER}`)
    assert.deepEqual(reached, [{ peers: [OTHER], ticket: undefined }])
  })

  it('C60: without it, a command that needs a fleet says how to create one', async () => {
    for (const command of ['deploy', 'status']) {
      const { code, error } = await upstart(`${command} --context none`)
      assert.equal(code, 2)
      assert.match(error, /--root.*UPSTART_ROOT.*upstart-fleet\.yaml.*upstart fleet new NAME/s)
    }
  })

  it('C60: "leave" without a name does not take the first host', async () => {
    assert.deepEqual([(await upstart('leave')).code, reached], [2, []])
  })

  it('C60: an invalid file is refused unless --context none is passed', async () => {
    await appendFile(file, 'pears: []\n')
    assert.equal(JSON.parse((await upstart('status --json')).out).error.name, 'Malformed')
    assert.equal((await upstart(`status --context none --root ../.upstart/root.json --peer ${OTHER}`)).code, 0)
  })

  it("C60: another user's symlink to it is refused", async function () {
    if (process.getuid?.() !== 0) return this.skip() // lacks: root, who alone can give files away
    const link = fleet.path('below/upstart-fleet.yaml')
    await symlink(file, link)
    await symlink(fleet.path('.upstart'), fleet.path('below/.upstart'))
    assert.equal((await upstart('status')).code, 0)
    await lchown(link, 1234, 1234)
    assert.deepEqual([(await upstart('status')).code, reached.length], [2, 1])
  })

  it('C60: saving a host keeps comments and other hosts', async () => {
    await writeFile(file, (await readFile(file, 'utf8')).replace('hosts:', '# in the basement\nhosts:'))
    const context = await FleetContext.read(file)
    await context.saveHosts(
      { name: 'a', group: 'shop', address: ADDRESS, removed: true },
      { name: 'b', group: 'shop', address: OTHER }
    )
    assert.deepEqual((await FleetContext.read(file)).addresses, [OTHER])
    assert.match(await readFile(file, 'utf8'), /# in the basement/)
  })

  it('"fleet new" continues after an interruption, and never replaces a key or the root', async () => {
    const read = () =>
      Promise.all(
        ['root.json', 'release', 'operator.pub'].map((name) => readFile(fleet.path(`.upstart/${name}`), 'utf8'))
      )
    const before = await read()
    for (const name of ['upstart-fleet.yaml', '.upstart/operator.pub', '.upstart/operator.ticket'])
      await rm(fleet.path(name))
    await fleet.upstart('fleet new shop')
    await fleet.upstart('fleet new shop')
    assert.deepEqual(await read(), before)
    assert.equal((await fleet.upstart('fleet new other', 2)).error.name, 'Usage')
  })
})
