/** The recipe of a server under its own unit, and what `host add --manage` and `init --manage` derive from a host (SPEC X30). */
import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { readFileSync } from 'node:fs'
import { nats } from '../../../../../examples/nats/recipe.ts'
import { refuseServersInDev } from '../../../../../node/authoring/pack/programs/server-checks.ts'
import { upgradeFile } from '../../../../../node/authoring/scaffold/scaffold.ts'
import { serverClasses } from '../../../../../node/authoring/scaffold/server-scaffold.ts'
import { findLackingHooks, findRecipe } from '../../../../../node/authoring/scaffold/unit-recipes.ts'
import { classNameOf, describeManaged } from '../../../../../node/cli/authoring/init-managed.ts'
import { parseManaged, planGrant } from '../../../../../node/platform/hosts/managed-units.ts'
import type { UnitFacts } from '../../../../../node/platform/hosts/remote-host.ts'
import { defineUpgrade, type ReplacingServer } from '../../../../../src/upgrade/define.ts'
import type { ClassUpgrade } from '../../../../../src/upgrade/manifest.ts'
import { PLACEHOLDER_HOOK } from '../../../../../src/upgrade/server-recipe.ts'
import { unitProgramSchema } from '../../../../../src/upgrade/unit-recipe.ts'
import { decodeMarkers } from '../../../../../src/upgrade/version-facts.ts'

const UNIT = 'redis-server.service'
const packages = { 'redis-server': '5:7.0.15-1~deb12u10' }

describe('the recipe of a unit', () => {
  const define = (fields: object, others: object = {}) => {
    const Redis = { server: { unit: UNIT, ready: 'true', ...fields }, ...others } as ReplacingServer
    return defineUpgrade({ version: 2, description: '', classes: { Redis } }).classes[0]!
  }

  it('X30: marks the class as a server with a unit, and needs no permission from the peer', () => {
    const defined = define({ packages, environment: { file: '/etc/default/redis' } })
    assert.deepEqual(decodeMarkers(defined.schedule).unit, { kind: 'unit', name: UNIT, packages })
    assert.ok(decodeMarkers(defined.schedule).server)
    assert.equal(defined.needs, null)
  })

  it('X30: "dev" refuses it without suggesting a rehearsal, which would refuse it too', () => {
    assert.throws(() => refuseServersInDev([define({ packages })]), { fix: /test fleet/ })
  })

  const directory = './service'
  const wrong: [message: RegExp, fields: object, others?: object][] = [
    [/server\.unit.*full name/, { unit: 'redis' }],
    [/exact version/, { packages: { redis: 'latest' } }],
    [/TimeoutStopSec/, { stop: { within: '1m' } }],
    [/ExecReload/, { reload: {} }],
    [/needs a "directory"/, { command: ['./redis'] }],
    [/either from "packages"/, { packages, directory, command: ['./redis'] }],
    [/absolute path/, { directory, command: ['+/bin/sh'] }],
    [/line breaks/, { directory, command: ['./redis', 'a\nb'] }],
    [/did you mean "?packages/i, { package: packages }],
    [/cannot have a migration/, {}, { transform: { command: ['./migrate.sh'] } }],
    [/cannot have a migration/, {}, { undo: { command: ['./back.sh'] } }],
    [/remove "needs"/, {}, { needs: { files: ['/etc/redis'] } }]
  ]
  for (const [message, fields, others] of wrong)
    it(`X30: refuses ${JSON.stringify({ ...fields, ...others })}`, () => {
      assert.throws(() => define(fields, others), { code: 'Malformed', message })
    })
})

describe('the units of a host', () => {
  const facts = (changes: Partial<UnitFacts> = {}): UnitFacts => ({
    ...{ grants: undefined, id: UNIT, loadState: 'loaded', accountIds: [101, 102], ports: [6379] },
    ...{ installed: new Map(Object.entries(packages)), ownPackages: ['redis-tools', 'redis-server'] },
    libraries: [],
    ...changes
  })
  const grants = JSON.stringify({ [UNIT]: { packages: ['redis-server'] } })

  it("a new entry lists the server's own packages, and an existing entry is only extended", () => {
    assert.deepEqual(planGrant(UNIT, 'db', facts(), {}), { packages: ['redis-server', 'redis-tools'] })
    const extended = planGrant(UNIT, 'db', facts({ grants }), { package: ['libjemalloc2'], hookUser: 'probe' })
    assert.deepEqual(extended, { packages: ['libjemalloc2', 'redis-server'], hookUser: 'probe' })
  })

  it('refuses a missing unit, an alias, a damaged list, and hooks that would run as root', () => {
    const wrong = [
      { loadState: 'not-found' },
      { id: 'other.service' },
      { grants: '[' },
      { accountIds: [] },
      { accountIds: [5, 0] }
    ]
    for (const changes of wrong)
      assert.throws(() => planGrant(UNIT, 'db', facts(changes), {}), { code: /^(Usage|HostFailed)$/ })
  })

  it('asks for --hook-user if the account is dynamic, or can become root', () => {
    const plan = (accountIds: number[], more: object) =>
      planGrant(
        UNIT,
        'db',
        facts({ accountIds, account: { groups: [], isDynamic: false, hasSudo: false, ...more } }),
        {}
      )
    for (const ids of [[], [62_000, 62_000]])
      assert.throws(() => plan(ids, { isDynamic: true }), /DynamicUser.*--hook-user/)
    for (const more of [{ groups: ['sudo'] }, { hasSudo: true }])
      assert.throws(() => plan([101, 102], more), /sudo.*--hook-user/)
    assert.ok(plan([101, 102], { isDynamic: true }), 'systemd uses an account that already exists')
  })

  it('accepts only the names of service units, and never the peer itself', () => {
    assert.deepEqual(parseManaged({ manage: ['redis-server', UNIT] }), [UNIT])
    for (const name of ['--all', 'a.socket', 'a@.service', 'a b', 'upstart-peer', 'upstart-agent@1.service'])
      assert.throws(() => parseManaged({ manage: [name] }), { code: 'Usage' }, name)
    assert.throws(() => parseManaged({ hookUser: 'postgres' }), { code: 'Usage' })
  })

  it('the first version names the versions that all hosts have', () => {
    const hosts = ['db-1', 'db-2'].map((name) => ({ name, facts: facts({ grants }) }))
    const { sources } = describeManaged(UNIT, hosts, classNameOf(UNIT), 1)
    assert.match(
      sources['upgrade.ts']!,
      /Redis: \{[\s\S]*'redis-server'?: '5:7\.0\.15-1~deb12u10'[\s\S]*redis-cli info/
    )
    hosts[1]!.facts.installed = new Map([['redis-server', '6']])
    assert.throws(() => describeManaged(UNIT, hosts, 'Redis', 1), /on db-1, 6 on db-2/)
    assert.throws(() => describeManaged(UNIT, [{ name: 'db', facts: facts() }], 'Redis', 1), /host add/)
  })

  /** Generates the first version for hosts with these facts. Returns its source, and the recipe that the source evaluates to. */
  function generate(unit: string, ...changes: Partial<UnitFacts>[]) {
    const listed = JSON.stringify({ [unit]: { packages: [] } })
    const hosts = changes.map((one, at) => ({ name: `db-${at}`, facts: facts({ grants: listed, ...one }) }))
    const source = describeManaged(unit, hosts, 'Db', 1).sources['upgrade.ts']!
    return { source, server: evaluate(source) }
  }

  function evaluate(source: string) {
    const written = new Function(`return ${source.split('export default defineUpgrade')[1]}`)()
    defineUpgrade(written)
    return written.classes.Db.server
  }

  const fitting: [unit: string, found: Partial<UnitFacts>, part: RegExp][] = [
    [UNIT, {}, /\/\/ A replica .*\n +ready: 'redis-cli.*\n +\/\/ The primary/],
    ['postgresql@17-shop.service', { ports: [5432] }, /17\/bin\/postgres -D \/etc\/postgresql\/17\/shop /],
    ['nats-server.service', { ports: [4222, 8222] }, /healthz/],
    ['mariadb.service', { libraries: ['libc.so.6', 'libgalera_smm.so'] }, /wsrep/],
    ['zookeeper.service', { ports: [2181, 3888] }, /srvr/],
    ['etcd.service', { ports: [2379] }, /move-leader/],
    ['patroni.service', { ports: [] }, /^file = .*\('' or 'config'\)/m],
    ['patroni@15-shop.service', { ports: [] }, /^file = .*\('15-shop' or 'config'\)/m]
  ]
  for (const [unit, found, part] of fitting)
    it(`the first version of ${unit} has the hooks of its tested recipe`, () => {
      const { source, server } = generate(unit, found)
      assert.deepEqual(server, { unit, ...findRecipe(unit, found.libraries)!.hooks })
      assert.match(source, part)
    })

  it('no recipe fits Redis Sentinel, or MariaDB without Galera', () => {
    for (const unit of ['redis-sentinel.service', 'mariadb.service']) {
      assert.match(generate(unit, { ports: [1234] }).server.ready.at(-1), /127\.0\.0\.1\/1234/)
      assert.equal(generate(unit, { ports: [] }).server.ready, PLACEHOLDER_HOOK)
    }
  })

  it('hooks that could reach another instance on some host are only suggested', () => {
    const { source, server } = generate(UNIT, {}, { ports: [6380] })
    assert.deepEqual(server, { unit: UNIT, ready: PLACEHOLDER_HOOK })
    assert.match(source, /\/\/ ready: 'redis-cli/)
  })

  it("names the server's packages that root's list lacks", () => {
    const { notes } = describeManaged(UNIT, [{ name: 'db', facts: facts({ grants }) }], 'Redis', 1)
    assert.match(notes.join(), /--manage redis-server\.service --package redis-tools"/)
  })

  it('a Redis replica without its primary is ready only if the link broke recently', () => {
    const isReady = (seconds: number): boolean => {
      const input = `loading:0\r\nrole:slave\r\nmaster_link_status:down\r\nmaster_link_down_since_seconds:${seconds}\r\n`
      const script = `redis-cli() { cat; }; ${findRecipe(UNIT)!.hooks.ready}`
      return spawnSync('bash', ['--norc', '-c', script], { input }).status === 0
    }
    assert.deepEqual([-1, 0, 99, 100, 1_700_000_000].filter(isReady), [0, 99])
  })

  it('the manual and the NATS example show the tested hooks', () => {
    const text = readFileSync(new URL('../../../../../docs/tasks/servers.md', import.meta.url), 'utf8')
    const shown = findRecipe(UNIT)!.hooks
    for (const name of ['ready', 'leader'] as const) assert.ok(text.includes(`${name}: '${shown[name]}'`), name)
    assert.deepEqual(nats, { unit: nats.unit, ...findRecipe(nats.unit)!.hooks })
  })

  it('one commented line declares a cache', () => {
    const { source } = generate(UNIT, {})
    assert.deepEqual(evaluate(source.replace('// variables:', 'variables:')).variables, { IS_CACHE: 'yes' })
  })

  it('finds the hooks that an existing recipe lacks', () => {
    const lacks = (unit: string, hooks: object) =>
      Object.keys(findLackingHooks({ unit, ready: 'true', ...hooks })?.hooks ?? {})
    assert.deepEqual(lacks(UNIT, { leader: 'true' }), ['beforeStop', 'afterAbort'])
    assert.deepEqual(lacks(UNIT, { beforeStop: './drain' }), ['leader'])
    assert.deepEqual(lacks(UNIT, findRecipe(UNIT)!.hooks), [])
    const { ready } = findRecipe('mariadb.service', ['libgalera_smm.so'])!.hooks
    assert.deepEqual(lacks('mariadb.service', { ready }), ['beforeStop', 'afterAbort'])
    assert.deepEqual(lacks('mariadb.service', {}), [])
  })

  for (const unit of [UNIT, 'patroni.service'])
    it(`the next version of ${unit} suggests the lacking hooks as comments that can be uncommented`, () => {
      const { beforeStop, afterAbort, ...kept } = findRecipe(unit)!.hooks
      const recipe = unitProgramSchema.parse({ unit, ...kept })
      const upgrade = { to: 'Db' } as ClassUpgrade
      const source = upgradeFile(2, '', serverClasses([{ upgrade, recipe, hosts: undefined, ways: [] }]).classes)
      const { start } = recipe
      assert.deepEqual(evaluate(source), { unit, ...kept, start })
      const enabled = source.replace(/\/\/ beforeStop:[\s\S]*afterAbort/, (lines) =>
        lines.replace(/^( {8})?\/\/ /gm, '$1')
      )
      assert.deepEqual(evaluate(enabled), { unit, ...kept, start, beforeStop, afterAbort })
    })

  it('the first version is limited to labelled hosts if some hosts do not manage the unit', () => {
    const hosts = [
      { name: 'db', facts: facts({ grants }) },
      { name: 'web', facts: facts() }
    ]
    assert.match(
      describeManaged(UNIT, hosts, 'Redis', 1).sources['upgrade.ts']!,
      /where\(\{ 'unit-redis': \['yes'\] \}\)/
    )
  })
})
