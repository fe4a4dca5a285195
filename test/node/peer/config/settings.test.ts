import assert from 'node:assert/strict'
import { mkdir, mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { pino } from 'pino'
import { givenAsFile, written } from '../../../../node/peer/config/configuration-file.ts'
import { readConfiguration, usage } from '../../../../node/peer/config/configuration-loader.ts'
import { plainVariables } from '../../../../node/peer/config/environment.ts'
import { levelsOf, logsOf } from '../../../../node/peer/config/log-levels.ts'
import { FIELDS } from '../../../../node/peer/config/settings.ts'

const NEEDED = ['--data', 'd', '--root', 'root.json']

async function requested(args: string[], environment: NodeJS.ProcessEnv = {}) {
  const request = await readConfiguration(args, environment)
  assert.ok('configuration' in request)
  return request
}
const read = async (...args: string[]) => (await requested([...NEEDED, ...args])).configuration
const usageError = (message: RegExp) => ({ name: 'Usage', message })

describe('configuration of a daemon', () => {
  let directory: string
  let path: string
  before(async () => {
    directory = await mkdtemp(join(tmpdir(), 'configuration-'))
    path = join(directory, 'peer.yaml')
  })
  after(async () => await rm(directory, { recursive: true }))

  const fromFile = async (text: string, ...args: string[]) => {
    await writeFile(path, text)
    return await requested([...args, '--config', path])
  }

  it('C50: --report-interval can shorten the interval of reports, but cannot lengthen it', async () => {
    assert.equal((await read()).reportIntervalMs, 10_000)
    assert.equal((await read('--report-interval', '500ms')).reportIntervalMs, 500)
    for (const wrong of ['0', '11s', 'often'])
      await assert.rejects(read(`--report-interval=${wrong}`), { name: 'Usage', message: /--report-interval: / }, wrong)
  })

  it('--drain limits how long running calls may continue, in milliseconds', async () => {
    assert.equal((await read()).drainMs, 10_000)
    assert.equal((await read('--drain', '250')).drainMs, 250)
    for (const wrong of ['-1', '1.5', 'soon', '9999999', ''])
      await assert.rejects(read(`--drain=${wrong}`), { name: 'Usage', message: /--drain: / }, wrong)
  })

  it('--join-timeout is a duration, and a number without a unit is in milliseconds', async () => {
    assert.equal((await read()).joinTimeoutMs, null)
    for (const [text, ms] of [
      ['90s', 90_000],
      ['10m', 600_000],
      ['5000', 5_000]
    ] as const)
      assert.equal((await read('--join-timeout', text)).joinTimeoutMs, ms)
    assert.equal((await fromFile('joinTimeoutMs: 2m', ...NEEDED)).configuration.joinTimeoutMs, 120_000)
    for (const wrong of ['soon', '-1s', '10', '8d', '1.5m', ''])
      await assert.rejects(read(`--join-timeout=${wrong}`), { name: 'Usage', message: /--join-timeout: / }, wrong)
  })

  it('--announce is an address that others can dial, with or without the id of the peer', async () => {
    const told = ['/ip4/192.0.2.1/tcp/4001', '/dns4/peer.example/tcp/4001/p2p/12D3KooW', '/ip6/3fff::1/tcp/4001']
    assert.deepEqual((await read(...told.flatMap((one) => ['--announce', one]))).announce, told)
    const wrong = [
      '192.0.2.1:4001',
      '/ip4/0.0.0.0/tcp/4001',
      '/ip6/::/tcp/4001',
      '/ip4/192.0.2.1',
      '/ip4/300.0.0.1/tcp/1'
    ]
    for (const one of [...wrong, '/ip4/192.0.2.1/tcp/0', '/ip4/192.0.2.1/tcp/70000', `/dns4/${'a'.repeat(140)}/tcp/1`])
      await assert.rejects(read('--announce', one), { name: 'Usage', message: /--announce: / }, one)
  })

  it('--cpu-limit is a number of CPUs, and there is no limit by default', async () => {
    assert.equal((await read()).cpuLimit, null)
    for (const wrong of ['0', '-1', 'half', '0.01', '1e9'])
      await assert.rejects(read(`--cpu-limit=${wrong}`), { name: 'Usage', message: /--cpu-limit: / }, wrong)
    if (process.platform === 'linux') assert.equal((await read('--cpu-limit', '0.5')).cpuLimit, 0.5)
    else await assert.rejects(read('--cpu-limit', '0.5'), { name: 'Usage', message: /--cpu-limit: .*Linux/ })
  })

  it('flags override variables, variables override the file, and the file overrides the defaults', async () => {
    await writeFile(path, 'data: of-file\nroot: of-file\ngroup: of-file\nkeepMs: 5')
    const variables = {
      UPSTART_PEER_CONFIG: path,
      UPSTART_PEER_DATA: 'of-environment',
      UPSTART_PEER_ROOT: 'of-environment'
    }
    const { configuration, sources } = await requested(['--data', 'of-flag'], variables)
    const { data, root, group, keepMs, drainMs } = configuration
    assert.deepEqual([data, root, group, keepMs, drainMs], ['of-flag', 'of-environment', 'of-file', 5, 10_000])
    assert.deepEqual(
      ['data', 'root', 'group', 'drainMs'].map((name) => sources.get(name)),
      ['--data', 'UPSTART_PEER_ROOT', `${path}:3:1`, undefined]
    )
  })

  it('UPSTART_DATA and UPSTART_ROOT are used if no other source sets those values', async () => {
    const shared = { UPSTART_DATA: 'shared', UPSTART_ROOT: 'shared.json', UPSTART_PEER: '/ip4/127.0.0.1/tcp/1/p2p/x' }
    const { configuration, sources } = await requested([], shared)
    assert.deepEqual([configuration.data, configuration.root, configuration.bootstrap], ['shared', 'shared.json', []])
    assert.equal(sources.get('root'), 'UPSTART_ROOT')
    await writeFile(path, 'data: of-file')
    const named = await requested(['--config', path], { ...shared, UPSTART_PEER_ROOT: 'own.json' })
    assert.deepEqual([named.configuration.data, named.configuration.root], ['of-file', 'own.json'])
  })

  it('a flag, a variable and the file set a field to the same value', async () => {
    const samples: Record<string, [flags: string[], variable: string, file: unknown]> = {
      data: [['d2'], 'd2', 'd2'],
      listen: [
        ['/ip4/127.0.0.1/tcp/1', '/ip4/127.0.0.1/tcp/2'],
        '/ip4/127.0.0.1/tcp/1,/ip4/127.0.0.1/tcp/2',
        ['/ip4/127.0.0.1/tcp/1', '/ip4/127.0.0.1/tcp/2']
      ],
      labels: [['a=b=c', 'd='], 'a=b=c,d=', { a: 'b=c', d: '' }],
      cpuLimit: [['1.5'], '1.5', 1.5],
      drainMs: [['7'], '7', 7]
    }
    for (const [name, [flags, variable, file]] of Object.entries(samples)) {
      const field = FIELDS.find((one) => one.name === name)!
      const results = await Promise.all([
        requested([...NEEDED, ...flags.flatMap((text) => [`--${field.flag}`, text])]),
        requested(name === 'data' ? NEEDED.slice(2) : NEEDED, { [field.variable]: variable })
      ])
      results.push(await fromFile(JSON.stringify({ data: 'd', root: 'root.json', [name]: file })))
      for (const { configuration } of results) assert.deepEqual(configuration[field.name], file, name)
    }
    assert.equal((await requested(NEEDED, { UPSTART_PEER_MDNS: 'false' })).configuration.mdns, false)
    await assert.rejects(requested(NEEDED, { UPSTART_PEER_MDNS: 'no' }), usageError(/^UPSTART_PEER_MDNS: no: /))
    const help = usage().split(/\s+/).join(' ')
    for (const { flag, value } of FIELDS)
      assert.ok(help.includes(value ? ` --${flag} ${value} ` : ` --${flag}, `), flag)
  })

  it('no two flags have the same help text', () => {
    const told = FIELDS.map(({ about }) => about)
    assert.equal(new Set(told).size, told.length)
  })

  it('an unknown name is refused with a suggestion', async () => {
    await assert.rejects(read('--log-leve', 'info'), /Unknown option '--log-leve'; did you mean --log-level\?/)
    await assert.rejects(
      requested(NEEDED, { UPSTART_PEER_LOGLEVEL: 'info' }),
      usageError(/_LOGLEVEL: .* UPSTART_PEER_LOG_LEVEL\?/)
    )
    await assert.rejects(fromFile('data: d\nlog-level: info'), usageError(/peer\.yaml:2:1: .*log-level;.* logLevel\?/))
    await assert.rejects(fromFile('memoryLimit: 5'), usageError(/ memoryLimitMib\?/))
    await assert.rejects(fromFile('banana: 5'), usageError(/ banana; [^?]*$/))
    // Kubernetes sets these variables for a service that is called upstart-peer.
    await requested(NEEDED, { UPSTART_PEER_SERVICE_HOST: '10.0.0.1', UPSTART_PEER_PORT_4001_TCP_ADDR: '10.0.0.1' })
  })

  it('an error in the file is reported with its line and column', async () => {
    for (const [text, message] of [
      ['data: d\ngroup: [a', /peer\.yaml:2:\d+: Flow sequence/],
      ['data: d\ndata: e', /peer\.yaml:2:1: .*unique/],
      [
        'data: d\nroot: r\nlisten:\n  - /ip4/127.0.0.1/tcp/1\n  - localhost',
        /peer\.yaml:5:5: listen\.1: localhost: .*multiaddr/
      ],
      ['data: d\nroot: r\nlabels: { zone: }', /peer\.yaml:3:11: labels\.zone: /],
      ['data: d\nroot: r\ndrainMs: soon', /peer\.yaml:3:1: drainMs: /],
      ['- data', /peer\.yaml:1:1: .*mapping/]
    ] as const)
      await assert.rejects(fromFile(text), { name: 'Usage', message }, text)
    await assert.rejects(
      requested([...NEEDED, '--config', join(directory, 'none')]),
      usageError(/^--config \S+\/none: /)
    )
  })

  it('shorthands and quoted values are accepted', async () => {
    const { configuration } = await fromFile(
      'data: d\nroot: r\nlisten: /ip4/127.0.0.1/tcp/1\nlabels: zone=a\ndrainMs: 10s\nkeepMs: 1h30m'
    )
    const { listen, labels, drainMs, keepMs } = configuration
    assert.deepEqual([listen, labels, drainMs, keepMs], [['/ip4/127.0.0.1/tcp/1'], { zone: 'a' }, 10_000, 5_400_000])
    const quoted = await fromFile('data: d\nroot: r\nmemoryLimitMib: "512"\nrelay: "false"')
    assert.deepEqual([quoted.configuration.memoryLimitMib, quoted.configuration.relay], [512, false])
    for (const text of ['zone=a, rack=7', '"zone=a,rack=7"', `'zone=a', "rack=7",`]) {
      const said = await requested(NEEDED, { UPSTART_PEER_LABEL: text })
      assert.deepEqual(said.configuration.labels, { zone: 'a', rack: '7' }, text)
    }
  })

  it('an invalid value is quoted in the error, together with the expected format', async () => {
    for (const [args, message] of [
      [['--http', `unix:/${'x'.repeat(110)}`], /--http: unix:\/x+: .* 111 bytes.* 103/],
      [['--proxy', `A@1=unix:/${'x'.repeat(110)}`], /--proxy: A@1=.*: .* 111 bytes/],
      [['--listen', '10.0.0.1:4001'], /--listen: 10\.0\.0\.1:4001: .* write \/ip4\/10\.0\.0\.1\/tcp\/4001;/],
      [['--drain', 'soon'], /--drain: soon: .*ms, s, m/],
      [['--bundle-quota', '16GB'], /--bundle-quota: 16GB: .*MiB/],
      [['--cpu-limit', 'half'], /--cpu-limit: half: .*CPUs/]
    ] as const)
      await assert.rejects(read(...args), { name: 'Usage', message })
    await assert.rejects(fromFile('data: d\nroot: r\nlisten: 4001'), usageError(/listen\.0: 4001: .*multiaddr/))
    await assert.rejects(fromFile('data: ~/peer\nroot: r'), usageError(/data: ~\/peer: .*; write \/.*\/peer;/))
    await writeFile(path, Buffer.from('# Straße\nname: Z\u00fcrich', 'latin1'))
    await assert.rejects(requested([...NEEDED, '--config', path]), usageError(/peer\.yaml: line 1: .*UTF-8/))
    assert.equal((await fromFile('', ...NEEDED)).configuration.data, 'd')
  })

  it('--print-config prints an equivalent file, with the source of each value', async () => {
    const first = await requested([...NEEDED, '--label', 'zone=a', '--label', 'odd=#: x', '--no-mdns'], {
      UPSTART_PEER_GROUP: 'g'
    })
    const text = written(first.configuration, first.sources)
    assert.match(text, /^data: d # --data$/m)
    assert.match(text, /^group: g # UPSTART_PEER_GROUP$/m)
    assert.match(text, /^listen: null # default$/m)
    assert.deepEqual((await fromFile(text)).configuration, first.configuration)
  })

  it('a file is read in the encodings in which editors and shells write it', async () => {
    const text = 'data: d\r\nroot: r\r\nlabels: { city: Zürich }\r\n'
    const swapped = Buffer.from(`\ufeff${text}`, 'utf16le').swap16()
    for (const bytes of [
      `\ufeff${text}`,
      Buffer.from(`\ufeff${text}`, 'utf16le'),
      Buffer.from(text, 'utf16le'),
      swapped
    ]) {
      await writeFile(path, bytes)
      const { configuration } = await requested(['--config', path])
      assert.deepEqual([configuration.root, configuration.labels], ['r', { city: 'Zürich' }])
    }
    assert.equal((await fromFile('data: d\rroot: r\r')).configuration.root, 'r')
  })

  it('comments may have any encoding', async () => {
    await writeFile(path, Buffer.from('# Straße\ndata: d # Zürich\nroot: r\n', 'latin1'))
    assert.equal((await requested(['--config', path])).configuration.data, 'd')
  })

  it('a string that looks like a number is kept as it was written', async () => {
    for (const text of ['25921e05', '0123', '1.10', '0x1F', '1_000', 'true', 'NO', '12345678901234567890']) {
      const { configuration } = await fromFile(`data: d\nroot: r\nname: ${text}\nlabels: { a: ${text}, ${text}: b }`)
      assert.deepEqual([configuration.name, configuration.labels], [text, { a: text, [text]: 'b' }])
    }
  })

  it('quotes and carriage returns from an environment file are removed from variables', async () => {
    const meant = join(directory, 'data')
    const dataOf = async (text: string) =>
      (await requested([], { UPSTART_ROOT: 'r', UPSTART_PEER_DATA: text })).configuration.data
    for (const text of [`"${meant}"`, `'${meant}'`, `${meant}\r`, `"${meant}"\r`])
      assert.equal(await dataOf(text), meant)
    // An existing directory with such a name is kept, because it may hold the identity of a peer.
    const literal = join(directory, 'data\r')
    await mkdir(literal)
    assert.equal(await dataOf(literal), literal)
    const { configuration } = await requested(NEEDED, {
      UPSTART_PEER_LABEL: '"a=1","b=2"',
      UPSTART_PEER_RELAY: 'true\r'
    })
    assert.deepEqual([configuration.labels, configuration.relay], [{ a: '1', b: '2' }, true])
    assert.equal(plainVariables({ UPSTART_PASSPHRASE: '"secret" ' })['UPSTART_PASSPHRASE'], '"secret" ')
  })

  it('--write-config writes only what was given', async () => {
    await writeFile(path, '# The peer of this host.\ndata: d # a disk of its own\nroot: r\ngroup: null # none yet\n')
    const args = ['--config', path, '--label', 'build=25921e05', '--drain', '30s', '--write-config', 'x']
    const request = await requested(args, { UPSTART_PEER_GROUP: 'shop' })
    assert.equal(request.action, 'write')
    const { configuration, sources, read: file } = request
    const text = givenAsFile(configuration, sources, file, false)
    assert.equal(
      text,
      '# The peer of this host.\ndata: d # a disk of its own\nroot: r\ngroup: shop # none yet\nlabels: {build: "25921e05"}\ndrainMs: 30000\n'
    )
    assert.deepEqual((await fromFile(text)).configuration, configuration)
    const json = givenAsFile(configuration, sources, file, true)
    assert.deepEqual(JSON.parse(json), {
      data: 'd',
      root: 'r',
      group: 'shop',
      labels: { build: '25921e05' },
      drainMs: 30_000
    })
  })

  it('an area of the log uses its own level, or else the default level', async () => {
    assert.deepEqual(levelsOf('warn,network=debug'), { rest: 'warn', areas: { network: 'debug' } })
    for (const wrong of ['loud', 'info,nowhere=debug', 'network=', ''])
      await assert.rejects(
        read(`--log-level=${wrong}`),
        { name: 'Usage', message: /--log-level: \S+: .*AREA=LEVEL/ },
        wrong
      )
    const lines: string[] = []
    const log = pino({ level: 'warn' }, { write: (line: string) => void lines.push(line) })
    const logs = logsOf(log, levelsOf('network=debug'))
    logs.network.debug('heard')
    logs.objects.info('not heard')
    logs.objects.warn('heard')
    assert.deepEqual(
      lines.map((line) => JSON.parse(line) as { area: string; msg: string }).map(({ area, msg }) => [area, msg]),
      [
        ['network', 'heard'],
        ['objects', 'heard']
      ]
    )
    lines.length = 0
    const named = logsOf(log, null, (peer) => (peer === 'one' ? 'web-1' : undefined))
    for (const peer of ['one', 'two']) named.network.warn({ peer }, 'a line about a peer')
    assert.deepEqual(
      lines.map((line) => (JSON.parse(line) as { name?: string }).name),
      ['web-1', undefined]
    )
  })
})
