/** Tests that errors in scenario files are reported with their position, and that valid files compile to plain data. */
import assert from 'node:assert/strict'
import { labelsOf, placeOf } from '../../../sim/network/topology.ts'
import type { Action, Scenario } from '../../../sim/scenario.ts'
import type { Enclosed } from '../../../sim/scenario-file/attachments.ts'
import { compile } from '../../../sim/scenario-file/compile.ts'
import { withFieldPositions } from '../../../sim/scenario-file/files.ts'
import { parseOverride, ScenarioText } from '../../../sim/scenario-file/yaml-parser.ts'
import * as dsl from '../../../src/schedule/dsl.ts'
import { canary, gradual, guard, rolling, sequence, waves } from '../../../src/schedule/dsl.ts'

const NOTHING: Enclosed = { upgrades: {}, rehearsals: {} }

function scenarioOf(yaml: string, enclosed = NOTHING, seed = 1): Scenario {
  const text = new ScenarioText('x.yaml', yaml)
  const document = text.document()
  return withFieldPositions({ name: 'x', text, document, enclosed, written: {}, hashes: new Map() }, () =>
    compile(document, enclosed, seed)
  )
}

const upgradesOf = ({ actions }: Scenario) =>
  actions.filter((one): one is Extract<Action, { what: 'upgrade' }> => one.what === 'upgrade')

describe('sim/scenario-file', () => {
  const wrong: [string, string, RegExp][] = [
    ['no YAML', 'a: [', /^x\.yaml: line 1, column 5: /],
    ['a field told twice', 'peers: 3\npeers: 4', /^x\.yaml: line 2, column 1: /],
    ['no map', '- 3', /^x\.yaml: line 1, column 1: the scenario: .*"name: value"/],
    [
      'an unknown field',
      'peers: 3\nnetwork:\n  los: 3',
      /line 3, column 3: network\.los: there is no field "los" here; did you mean loss\?$/
    ],
    [
      'an unknown field that is like no other',
      'network: { speed: 3 }',
      /line 1, column 12: network\.speed: .*delay, jitter, /
    ],
    [
      'a misspelt field that is needed',
      'upgrades: [{ transform: { least: 1s, p5: 2s, p95: 3s, most: 4s } }]',
      /line 1, column 38: upgrades\.0\.transform\.p5: .* p50\?$/
    ],
    [
      'a misspelt field of one form among several',
      'upgrades: [{ transform: { rehersal: x.json } }]',
      /upgrades\.0\.transform\.rehersal: .* rehearsal\?$/
    ],
    ['a misspelt kind', 'faults: [{ at: 3s, wat: crash }]', /faults\.0\.what: .*"wat".* what\?$/],
    ['a share above one', 'network:\n  loss: 200%', /line 2, column 3: network\.loss: .*100%/],
    ['a wrong unit', 'start: 3 years', /line 1, column 1: start: "3 years" .*duration.*"formed"/],
    [
      'a wrong unit in a list',
      'faults:\n  - at: 3s\n    what: crash\n    down: 3x',
      /line 4, column 5: faults\.0\.down: .*duration/
    ],
    [
      'an unknown fault',
      'faults:\n  - at: 3s\n    what: crsh',
      /line 3, column 5: faults\.0\.what: .*"crsh".* crash\?$/
    ],
    [
      'a missing field',
      'upgrades:\n  - transform: { least: 3s }',
      /line 2, column 5: upgrades\.0\.transform\.p50: .*missing/
    ],
    ['a text for a number', 'writes: many', /line 1, column 1: writes: "many" .*number$/],
    ['one item for a list', 'upgrades: { at: 1m }', /upgrades: \{"at":"1m"\} .*a list/],
    ['a number that is too small', 'peers: -3', /peers: -3 .*at least 1$/],
    ['a text for a switch', 'strict: maybe', /strict: "maybe" .*true or false$/],
    ['no such topology', 'topology: rndom', /line 1, column 1: topology: .*random, /],
    [
      'no such condition',
      'upgrades: [{ schedule: { all: [immediatly] } }]',
      /line 1, column 32: upgrades\.0\.schedule\.all\.0: .*"immediatly".* immediately\?$/
    ],
    [
      'a bad argument',
      'upgrades:\n  - schedule:\n      sequence:\n        - canary: { fraction: 5, soak: 1h }',
      /line 4, column 11: upgrades\.0\.schedule\.sequence\.0\.canary: canary: fraction .*\b0\b.*\b1\b/
    ],
    [
      'a time alone, where a field is needed',
      'upgrades: [{ schedule: { after: 1h } }]',
      /upgrades\.0\.schedule\.after: .*\bdelay\b/
    ],
    [
      'no such schedule',
      'schedules: { calm: immediately }\nupgrades: [{ schedule: fast }]',
      /line 2, column 14: upgrades\.0\.schedule: .*"fast".*calm/
    ],
    ['a version that is not made', 'operator: [{ at: 1m, do: abort, version: 9 }]', /operator\.0\.version: .*1 to 2/],
    [
      'an approval that nobody gives',
      'upgrades: [{ schedule: { sequence: [manual, { gradual: { over: 1h } }] } }]',
      /operator: .*version 2 .*operator: \[\{ at: 10m, do: approve, version: 2 \}\]/
    ],
    ['a hold of nobody', 'operator: [{ at: 1m, do: hold, for: 1h }]', /operator\.0\.do: .*"node".*"where".*"class"/],
    ['a release of nothing', 'operator: [{ at: 1m, do: release }]', /operator\.0\.do: .*pause or hold/],
    [
      'an exclusion without groups',
      'groups: { size: 0 }\noperator: [{ at: 1m, do: exclude, node: 2, roster: 2 }]',
      /operator\.0\.do: .*"groups"/
    ],
    [
      'a peer that is not there',
      'peers: 3\nfaults: [{ at: 1s, what: kill, nodes: [3] }]',
      /line 2, column 32: faults\.0\.nodes: .*peer 3.*0 to 2/
    ],
    ['labels that nobody has', 'faults: [{ at: 1s, what: kill, where: { rack: a } }]', /faults\.0\.where: .*"labels"/],
    [
      'a line of nobody',
      'labels: { line: { thin: 1 } }\nbandwidth: [{ where: { lin: thin }, up: 1Mbit/s, down: 1Mbit/s }]',
      /line 2, column 15: bandwidth\.0\.where: .*"lin".*: line/
    ],
    [
      'a failure of nobody',
      'labels: { line: { thin: 1 } }\nupgrades: [{ fails: [{ share: 5%, where: { line: thn } }] }]',
      /upgrades\.0\.fails\.0\.where: .*"thn".*: thin/
    ],
    [
      'a hold of two values',
      'labels: { a: { b: 1, c: 1 } }\noperator: [{ at: 1m, do: hold, for: 1h, where: { a: [b, c] } }]',
      /operator\.0\.where: .*one value/
    ],
    [
      'a version before the one that it follows',
      'upgrades: [{ at: 5m }, { at: 1m }]',
      /upgrades\.1\.at: version 3 .*60s.*version 2 .*5m/
    ],
    [
      'a time without its unit',
      '{ start: 1s, upgrades: [{ at: 10 }] }',
      /upgrades\.0\.at: version 2 .*10ms.*version 1 .*2s/
    ],
    [
      'a range from the most to the least',
      'faults: [{ at: 1m, what: crash, down: [2m, 10s] }]',
      /faults\.0\.down: .*minimum/
    ],
    ['a line without a speed', 'bandwidth: { up: 0Mbit/s }', /bandwidth\.up: .*than 0/],
    ['a speed in place of a line', 'bandwidth: 10Mbit/s', /bandwidth: .*\{ up: 10Mbit\/s, down: 50Mbit\/s \}/],
    [
      'a line behind that of all peers',
      'labels: { line: { thin: 1 } }\nbandwidth: [{ up: 1Mbit/s }, { where: { line: thin }, up: 2Mbit/s }]',
      /line 2, column 30: bandwidth\.1: .*never used/
    ],
    ['percentages of more than all', 'labels: { a: { b: 90%, c: 20% } }', /labels\.a: .*110%.*100%/],
    ['percentages beside weights', 'labels: { a: { b: 90%, c: 1 } }', /labels\.a: .*mixed/],
    ['shares of nothing', 'labels: { a: { b: 0, c: 0 } }', /labels\.a: .*are 0/],
    [
      'a label that is there twice',
      'labels: { region: { a: 1 } }\ntopology: { kind: regions, shares: { a: 1 }, latency: { a: { a: 1ms } } }',
      /line 1, column 11: labels\.region: .*topology/
    ],
    [
      'a schedule that orders the peers in two ways',
      'labels: { zone: { a: 1, b: 1 } }\nupgrades: [{ schedule: { all: [{ canary: { count: 1, soak: 1m } }, { domains: { by: zone, order: [a, b] } }] } }]',
      /line 2, .*schedule: .*canaries .*domains of zone/
    ],
    ['a bundle without its unit', 'upgrades: [{ bundle: 40 }]', /bundle: .*1 kB.*1 GiB/],
    ['a share above one in a list of forms', 'upgrades: [{ fails: 120% }]', /fails: .*5%/],
    ['two answers to one question', 'upgrades: [{ fails: 5%, broken: true }]', /broken: .*"fails"/],
    ['two selections of a fault', 'faults: [{ at: 1m, what: kill, count: 3, share: 5% }]', /faults\.0\.share: "count"/],
    ['more peers than there are', 'faults: [{ at: 1m, what: kill, count: 31 }]', /count: .*\b30\b/],
    ['more members than a group has', 'groups: { size: 3, unavailable: 4 }', /unavailable: .*\b3 members/],
    ['members without groups', 'groups: { size: 0, unavailable: 2 }', /unavailable: .*no groups/],
    ['a class that is there twice', 'classes: [Shop, Shop]', /classes: .*twice/],
    ['peers that do not stay', 'churn: { stay: 0, away: 0, until: 1h }', /churn\.stay: .*than 0/],
    ['half of a time', 'online: { from: "08:00" }', /online: .*\{ from: "08:00", to: "18:00"/],
    ['a session longer than its times', 'online: { from: 8, to: 9, for: 2h }', /online\.for: .*longer/],
    ['a number in quotes', 'peers: "300"', /peers: "300" .*quotes/],
    ['a number with a sign for thousands', 'peers: 1,000', /peers: "1,000" .*thousands/],
    [
      'a misspelt field beside a condition',
      'upgrades: [{ schedule: { when: immediately, constraint: [] } }]',
      /line 1, column 45: upgrades\.0\.schedule\.constraint: .*"when" and "constraints"/
    ],
    [
      'a constraint as a condition',
      'upgrades: [{ schedule: { rolling: { by: group, unavailable: 1 } } }]',
      /schedule: "rolling" .*\{ when: immediately, constraints: \[\{ rolling: … \}\] \}/
    ],
    [
      'two conditions without what joins them',
      'upgrades: [{ schedule: { gradual: { over: 2h }, manual: } }]',
      /schedule: .*2 conditions.*\{ all: \[\{ gradual: … \}, \{ manual: … \}\] \}/
    ],
    [
      'arguments of another form',
      'upgrades: [{ schedule: { byLabel: { region: { eu: immediately } } } }]',
      /byLabel: .*\{ byLabel: \[region, /
    ],
    [
      'canaries that are named twice',
      'upgrades: [{ schedule: { canary: { count: 5, fraction: 0.1, soak: 10m } } }]',
      /canary\.count: "fraction"/
    ],
    [
      'a condition without its arguments',
      'upgrades: [{ schedule: canary }]',
      /upgrades\.0\.schedule: "canary" .*arguments/
    ],
    [
      'a wrong value within a constraint',
      'upgrades: [{ schedule: { when: immediately, constraints: [{ rolling: { by: all, unavailable: 1 } }] } }]',
      /constraints\.0\.by: "all" .*group/
    ],
    [
      'a gap in the latencies',
      'topology: { kind: regions, shares: { a: 1, b: 1 }, latency: { a: { a: 1ms } } }',
      /topology\.latency\.a: .*\ba and b\b/
    ]
  ]
  for (const [what, yaml, expected] of wrong) {
    it(`${what} is rejected with its position and a fix`, () => {
      assert.throws(
        () => scenarioOf(yaml),
        (error: Error) => {
          assert.equal(error.name, 'Malformed')
          assert.match(error.message, expected)
          return true
        }
      )
    })
  }

  it('a field that two options set is refused', () => {
    const options = [parseOverride('--peers', 'peers', '4'), parseOverride('--set', 'peers', '5')]
    assert.throws(() => new ScenarioText('x.yaml', '', options), { name: 'Usage', message: /--peers .*--set peers=5/ })
  })

  it('values of labels may be written as numbers, and shares of schedules as percentages', () => {
    const labels = 'labels: { ring: { 1: 10%, 2: 90% } }'
    const first =
      'upgrades: [{ schedule: { canary: { where: { ring: 1 }, soak: 1h } }, fails: [{ share: 5%, where: { ring: 2 } }] }]'
    const [, one] = upgradesOf(scenarioOf(`${labels}\n${first}`))
    assert.deepEqual(one!.schedule.when, canary({ where: { ring: '1' }, soak: '1h' }))
    assert.deepEqual(one!.effort?.fails, [{ share: 0.05, where: { ring: ['2'] } }])
    const [, other] = upgradesOf(scenarioOf('upgrades: [{ schedule: { canary: { fraction: 5%, soak: 1h } } }]'))
    assert.deepEqual(other!.schedule.when, canary({ fraction: 0.05, soak: '1h' }))
  })

  it('a fault with a small share affects at least one peer of a small fleet', () => {
    assert.equal(scenarioOf('faults: [{ at: 1m, what: kill, share: 0.1% }]').faults.length, 1)
  })

  it("an error in a flag's value quotes the flag", () => {
    const text = new ScenarioText('x.yaml', 'peers: 4', [parseOverride('--set', 'network.loss', '3')])
    assert.throws(() => text.document(), /^Malformed: --set network\.loss=3: network\.loss: .*100%/)
  })

  it('an alias that expands to gigabytes is rejected', () => {
    const bomb = [
      'a: &a [1,1,1,1,1,1,1,1,1,1]',
      ...'bcdefgh'.split('').map((name, index) => `${name}: &${name} [${`*${'abcdefg'[index]},`.repeat(10)}1]`)
    ]
    assert.throws(() => new ScenarioText('x.yaml', bomb.join('\n')), /alias/)
  })

  it('an empty file is a fault-free fleet of 30, and equal seeds give equal scenarios', () => {
    const calm = scenarioOf('')
    assert.deepEqual([calm.peers, calm.groupSize, calm.unavailable, upgradesOf(calm).length], [30, 3, 1, 2])
    assert.deepEqual(scenarioOf('churn: { stay: 1m, until: 9m }'), scenarioOf('churn: { stay: 1m, until: 9m }'))
    assert.notDeepEqual(
      scenarioOf('churn: { stay: 1m, until: 9m }').faults,
      scenarioOf('churn: { stay: 1m, until: 9m }', NOTHING, 2).faults
    )
  })

  it('a peer may be hostile for a time', () => {
    const { faults } = scenarioOf('faults: [{ at: 5s, what: hostile, nodes: [2], for: 5m }]')
    assert.deepEqual(faults, [{ atMs: 5000, what: 'hostile', node: 2, forMs: 300_000 }])
  })

  it('a fleet may have more faults than a function call can have arguments', () => {
    const { faults } = scenarioOf('peers: 1000\ngroups: { size: 0 }\nchurn: { stay: 1m, away: 1s, until: 4h }')
    assert.ok(faults.length > 200_000, `${faults.length}`)
  })

  it('a schedule in YAML equals the result of its combinators, in every notation', () => {
    const wanted = sequence(
      canary({ fraction: 0.05, soak: '1h' }),
      waves([0.1, 1], { every: '10m' }),
      gradual({ over: '1h' })
    )
    const written =
      '{ sequence: [{ canary: { fraction: 0.05, soak: 1h } }, { waves: [[0.1, 1], { every: 10m }] }, { gradual: { over: 1h } }] }'
    const [, plain] = upgradesOf(scenarioOf(`upgrades: [{ schedule: ${written} }]`))
    // As in a packed upgrade, waves come with a guard.
    const careful = guard({ failedAbove: 0 })
    const usual = [rolling({ by: 'group', unavailable: 1 }), careful]
    assert.deepEqual(plain!.schedule, { when: wanted, constraints: usual })
    const [, named] = upgradesOf(
      scenarioOf(`schedules: { slow: { when: ${written}, constraints: [] } }\nupgrades: [{ schedule: slow }]`)
    )
    assert.deepEqual(named!.schedule, { when: wanted, constraints: [careful] })
    const [, packed] = upgradesOf(
      scenarioOf(`upgrades: [{ schedule: ${JSON.stringify({ when: wanted, constraints: [] })} }]`)
    )
    assert.deepEqual(packed!.schedule, { when: wanted, constraints: [careful] })
  })

  const forms: Record<string, [yaml: string, wanted: object]> = {
    after: ['{ after: { delay: 30m } }', dsl.after({ delay: '30m' })],
    all: ['{ all: [immediately, { where: { region: eu } }] }', dsl.all(dsl.immediately(), dsl.where({ region: 'eu' }))],
    any: ['{ any: [manual, { after: { delay: 7d } }] }', dsl.any(dsl.manual(), dsl.after({ delay: '7d' }))],
    at: ['{ at: 2027-02-01T02:00Z }', dsl.at('2027-02-01T02:00Z')],
    byClass: [
      '{ byClass: [{ random: immediately }, { after: { class: random, version: 2 } }] }',
      dsl.byClass({ random: dsl.immediately() }, dsl.after({ class: 'random', version: 2 }))
    ],
    byLabel: [
      '{ byLabel: [region, { after: { after: { delay: 1d } }, us: manual }, never] }',
      dsl.byLabel('region', { after: dsl.after({ delay: '1d' }), us: dsl.manual() }, dsl.never())
    ],
    canary: ['{ canary: { where: { ring: early }, soak: 1h } }', canary({ where: { ring: 'early' }, soak: '1h' })],
    custom: ['{ custom: ./schedule.ts }', dsl.custom('./schedule.ts')],
    deadline: [
      '{ deadline: [{ quiet: { loadBelow: 5, for: 10m } }, { after: 2d }] }',
      dsl.deadline(dsl.quiet({ loadBelow: 5, for: '10m' }), { after: '2d' })
    ],
    domains: [
      '{ domains: { by: zone, order: [a, [b, c]], every: 10m } }',
      dsl.domains({ by: 'zone', order: ['a', ['b', 'c']], every: '10m' })
    ],
    gradual: ['{ gradual: { over: 6h, shape: growing } }', gradual({ over: '6h', shape: 'growing' })],
    immediately: ['immediately', dsl.immediately()],
    lock: ['{ lock: { timeout: 2h } }', dsl.lock({ timeout: '2h' })],
    manual: ['manual', dsl.manual()],
    never: ['never', dsl.never()],
    not: ['{ not: { where: { region: eu } } }', dsl.not(dsl.where({ region: 'eu' }))],
    quiet: ['{ quiet: { loadBelow: 5, for: 10m } }', dsl.quiet({ loadBelow: 5, for: '10m' })],
    random: ['{ random: { within: 15m } }', dsl.random({ within: '15m' })],
    sequence: ['{ sequence: [manual, { gradual: { over: 1d } }] }', sequence(dsl.manual(), gradual({ over: '1d' }))],
    signalled: ['{ signalled: { fraction: 0.95, of: group } }', dsl.signalled({ fraction: 0.95, of: 'group' })],
    waves: ['{ waves: [[0.1, 1], { every: 1h, success: 0.9 }] }', waves([0.1, 1], { every: '1h', success: 0.9 })],
    where: ['{ where: { region: [eu, us] } }', dsl.where({ region: ['eu', 'us'] })],
    window: [
      '{ window: { cron: "0 2 * * 6,0", duration: 3h, timezone: Europe/Berlin } }',
      dsl.window({ cron: '0 2 * * 6,0', duration: '3h', timezone: 'Europe/Berlin' })
    ]
  }
  const limits: Record<string, [yaml: string, wanted: object]> = {
    guard: [
      '{ guard: { failedAbove: 0.05, worseThanBaseline: true } }',
      dsl.guard({ failedAbove: 0.05, worseThanBaseline: true })
    ],
    notWhile: [
      '{ notWhile: { window: { cron: "0 0 20 12 *", duration: 14d } } }',
      dsl.notWhile(dsl.window({ cron: '0 0 20 12 *', duration: '14d' }))
    ],
    rolling: [
      '{ rolling: { by: group, unavailable: 1, minimumAlive: 2 } }',
      rolling({ by: 'group', unavailable: 1, minimumAlive: 2 })
    ]
  }

  it('every combinator can be written in YAML, with its arguments as in upgrade.ts', () => {
    const all = Object.keys(dsl).filter((name) => name !== 'durationMs' && name !== 'defaultSchedule')
    assert.deepEqual(Object.keys({ ...forms, ...limits }).sort(), all.sort())
    const approved = 'operator: [{ at: 1h, do: approve, version: 2 }]'
    for (const [name, [yaml, wanted]] of Object.entries(forms)) {
      const [, made] = upgradesOf(
        scenarioOf(`upgrades: [{ schedule: { when: ${yaml}, constraints: [] } }]\n${approved}`)
      )
      assert.deepEqual(made!.schedule.when, wanted, name)
    }
    for (const [name, [yaml, wanted]] of Object.entries(limits)) {
      const [, made] = upgradesOf(scenarioOf(`upgrades: [{ schedule: { when: immediately, constraints: [${yaml}] } }]`))
      assert.deepEqual(made!.schedule.constraints, [wanted], name)
    }
  })

  it('an upgrade may have a deadline, whatever its schedule waits for', () => {
    const [, made] = upgradesOf(scenarioOf('upgrades: [{ schedule: { gradual: { over: 7d } }, deadline: 2d }]'))
    assert.deepEqual(made!.schedule.when, dsl.deadline(gradual({ over: '7d' }), { after: '2d' }))
  })

  it('M15: the limit that the schedules allow is the limit that is checked for the groups', () => {
    assert.equal(scenarioOf('groups: { size: 5, unavailable: 2 }').unavailable, 2)
    assert.equal(
      scenarioOf('upgrades: [{ schedule: { when: immediately, constraints: [] } }]').unavailable,
      Number.POSITIVE_INFINITY
    )
  })

  it("quantities, regions, labels and links are converted to the simulator's units", () => {
    const one = scenarioOf(`
peers: 2000
groups: { size: 0 }
labels: { tier: { web: 3, db: 1 } }
topology: { kind: regions, shares: { eu: 75%, us: 25% }, latency: { eu: { eu: 5ms, us: 0.04s }, us: { us: 6ms } } }
bandwidth: [{ where: { tier: db }, up: 1Gbit/s, down: 80MB/s }, { up: 8Mbit/s, down: 1MB/s }]
upgrades: [{ bundle: 1.5MiB, transform: { least: 1s, p50: 2s, p95: 1m, most: 2m }, at: 1.5m }]
`)
    assert.deepEqual(one.places?.delaysMs, [
      [5, 40],
      [40, 6]
    ])
    assert.deepEqual(
      one.bandwidth.map((line) => [line.upBytesPerMs, line.downBytesPerMs]),
      [
        [125_000, 80_000],
        [1000, 1000]
      ]
    )
    const [, upgrade] = upgradesOf(one)
    assert.deepEqual([upgrade!.atMs, upgrade!.pieces, upgrade!.pieceBytes], [90_000, 6, 262_144])
    assert.deepEqual(upgrade!.effort?.times?.transform, [
      [0, 1000],
      [0.5, 2000],
      [0.95, 60_000],
      [1, 120_000]
    ])
    const nodes = Array.from({ length: 2000 }, (_, node) => labelsOf(one, node))
    const european = nodes.filter((labels, node) => labels['region'] === 'eu' && placeOf(one, node) === 0).length
    assert.ok(Math.abs(european - 1500) < 100, `${european} of 2000 are in a region of 75%`)
    const web = nodes.filter((labels) => labels['tier'] === 'web').length
    assert.ok(Math.abs(web - 1500) < 100, `${web} of 2000 have a label of 3 in 4`)
  })

  it('processors are compiled with their costs, and without them computation takes no time', () => {
    const written =
      'processors: { count: 2, receive: 0.5ms, storeKib: 0.01ms, steps: { message piece: 3ms }, host: { warm: 1s } }'
    const { processors } = scenarioOf(written)
    assert.equal(processors?.count, 2)
    assert.deepEqual([processors.receiveMs, processors.storeKibMs, processors.sendMs], [0.5, 0.01, 0])
    assert.deepEqual([processors.steps, processors.host], [{ 'message piece': 3 }, { warm: 1000 }])
    assert.equal(scenarioOf('peers: 3').processors, null)
  })

  it('faults choose their peers by label, share and count; a partition heals', () => {
    const { faults } = scenarioOf(`
peers: 40
labels: { rack: { a: 1, b: 1 } }
faults:
  - { at: 1m, over: 10s, what: crash, share: 25%, down: [1s, 2s] }
  - { at: 2m, what: partition, where: { rack: a }, for: 30s }
  - { at: 3m, what: skew, count: 2, by: -5m }
  - { at: 2m, what: load, nodes: [3], calls: 500, for: 1m }
  - { at: 2m, what: lock, nodes: [4], for: 1m }
  - { at: 4m, what: slow, nodes: [7], factor: 3, for: 1m }
`)
    const crashes = faults.filter((one) => one.what === 'crash')
    assert.equal(crashes.length, 10)
    assert.ok(
      crashes.every((one) => one.atMs >= 60_000 && one.atMs < 70_000 && one.downMs >= 1000 && one.downMs <= 2000)
    )
    const partition = faults.find((one) => one.what === 'partition')
    const sides = new Set(partition?.cells)
    assert.deepEqual([partition?.cells.length, sides.size], [40, 2])
    const loads = faults.filter((one) => one.what === 'load')
    assert.deepEqual(
      loads.map((one) => [one.atMs, one.perSecond]),
      [
        [120_000, 500],
        [180_000, 0]
      ]
    )
    assert.deepEqual(
      faults.filter((one) => one.what === 'lock').map((one) => [one.node, one.forMs]),
      [[4, 60_000]]
    )
    assert.ok(faults.some((one) => one.what === 'heal' && one.atMs === 150_000))
    assert.deepEqual(
      faults.filter((one) => one.what === 'skew').map((one) => one.skewMs),
      [-300_000, -300_000]
    )
    assert.deepEqual(
      faults.filter((one) => one.what === 'slow').map((one) => [one.atMs, one.factor]),
      [
        [240_000, 3],
        [300_000, 1]
      ]
    )
  })

  it('an upgrade without a time comes a minute after the one before it', () => {
    const times = upgradesOf(scenarioOf('upgrades: [{ at: 10m }, {}, { at: 12m }, {}]')).map(
      ({ atMs }) => atMs / 60_000
    )
    assert.deepEqual(times.slice(1), [10, 11, 12, 13])
    const [installed, upgraded] = upgradesOf(scenarioOf('install: { at: 10m }')).map(({ atMs }) => atMs)
    assert.ok(installed! < upgraded!, 'what is to be upgraded is installed before')
  })

  it('the versions in operator commands are converted to action indexes', () => {
    const { actions } = scenarioOf(`
upgrades: [{ broken: true }, { replaces: 2, at: 5m }]
operator:
  - { at: 1m, do: pause, version: 2, for: 1m }
  - { at: 90s, do: resume }
  - { at: 2m, do: abort, version: 2 }
`)
    const abort = actions.find((one) => one.what === 'abort')
    assert.equal((actions[abort!.upgrade] as { broken?: number }).broken, 1)
    const resume = actions.find((one) => one.what === 'resume')
    assert.equal(actions[resume!.pause]!.what, 'pause')
    assert.equal(upgradesOf({ actions } as Scenario)[2]!.replaces, abort!.upgrade)
  })

  it('the operator approves, hastens, holds, retries, excludes, forgets and rotates', () => {
    const { actions } = scenarioOf(`
peers: 6
groups: { size: 3, unavailable: 1 }
upgrades: [{ schedule: manual }]
labels: { tier: { web: 1, store: 1 } }
operator:
  - { at: 1m, do: approve, version: 2 }
  - { at: 2m, do: hold, node: 1, for: 1h }
  - { at: 3m, do: release }
  - { at: 4m, do: hold, where: { tier: web }, class: A, version: 2, for: 1h }
  - { at: 5m, do: hasten, version: 2 }
  - { at: 6m, do: retry, version: 2, node: 4, discardFuture: true }
  - { at: 7m, do: exclude, node: 5, roster: 1 }
  - { at: 8m, do: forget, version: 1 }
  - { at: 9m, do: rotate }
`)
    const said = actions.slice(actions.findLastIndex((one) => one.what === 'roster') + 1)
    const held = said[1]!
    assert.deepEqual(
      said.map(({ atMs: _, ...rest }) => rest),
      [
        { what: 'approve', upgrade: 1 },
        { what: 'pause', version: null, lastsMs: 3_600_000, of: { peer: 'P0000001' } },
        { what: 'resume', pause: actions.indexOf(held) },
        { what: 'pause', version: 2, lastsMs: 3_600_000, of: { labels: { tier: 'web' }, class: 'A' } },
        { what: 'hasten', upgrade: 1 },
        { what: 'retry', upgrade: 1, peer: 4, discardFuture: true },
        { what: 'exclude', node: 5, group: 1, roster: 1 },
        { what: 'forget', upgrade: 0 },
        { what: 'rotate' }
      ]
    )
  })
})
