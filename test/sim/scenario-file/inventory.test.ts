/** Tests how spreadsheet exports and the status of a live fleet become the peers of a scenario. */
import assert from 'node:assert/strict'
import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { membersOf } from '../../../sim/inventory.ts'
import { onlineTimesOf, timezoneOf } from '../../../sim/network/online-times.ts'
import { labelsOf, placeOf } from '../../../sim/network/topology.ts'
import type { Scenario } from '../../../sim/scenario.ts'
import { compile } from '../../../sim/scenario-file/compile.ts'
import { loadScenario, withFieldPositions } from '../../../sim/scenario-file/files.ts'
import { type PeerList, parseInventory } from '../../../sim/scenario-file/inventory.ts'
import { buildInventory } from '../../../sim/scenario-file/inventory-fleet.ts'
import { parseOverride } from '../../../sim/scenario-file/yaml-parser.ts'
import { LiveFleet, until } from '../../harness/fleet.ts'

const MBIT = 125
const plain = `name,Region,group,up (Mbit/s),down (Mbit/s),time zone,opens,closes,days,capacity
hamburg-1,north,hh,2.5,16,Europe/Berlin,08:00,18:00,mon-fri,40
hamburg-2,north,hh,2.5,16,Europe/Berlin,08:00,18:00,mon-fri,40
boston,west,,10,100,America/New_York,,,,
`
const parse = (text: string | Uint8Array): PeerList =>
  parseInventory('shops.csv', typeof text === 'string' ? new TextEncoder().encode(text) : text)

const utf16 = (text: string, isBig = false): Buffer => {
  const bytes = Buffer.from(`\u{feff}${text}`, 'utf16le')
  return isBig ? bytes.swap16() : bytes
}

describe('sim/scenario-file/inventory', function () {
  this.timeout(60_000)
  const fleet = LiveFleet.ofSuite()

  it('the output of "upstart status --json" is a valid inventory', async () => {
    const first = await fleet.embed('p0', 'web', { labels: { region: 'eu' } })
    const last = await fleet.embed('p1', 'web', { labels: { region: 'us' } })
    await until('they know each other', () => first.status().peers.length === 2)
    const { peers, labels } = parse(JSON.stringify(first.status()))
    const told = new Set(peers.map((one) => `${one.group} ${one.labels['region']}`))
    assert.deepEqual([labels, told], [['region'], new Set(['web eu', 'web us'])])
    assert.ok(last.status().peers.length > 0)
  })

  it('peers of a live fleet that run different versions have them as a label', () => {
    const peer = (id: string, objects: Record<string, number>) => {
      const versions = Object.entries(objects).map(([name, version]) => [name, { version }])
      return { peer: id, group: null, labels: {}, objects: Object.fromEntries(versions) }
    }
    const list = (...peers: object[]) => parse(JSON.stringify({ peers }))
    const mixed = list(peer('a', { Log: 1, Set: 3 }), peer('b', { Log: 1, Set: 4 }), peer('c', { Log: 1 }))
    assert.deepEqual([mixed.versions, mixed.labels], [[3, 4], ['version']])
    assert.deepEqual(
      mixed.peers.map((one) => one.labels['version']),
      ['3', '4', undefined]
    )
    // Classes have versions of their own, and an object is at 0 until it is installed.
    assert.equal(list(peer('a', { Log: 1 }), peer('b', { Set: 4 }), peer('c', { Set: 0 })).versions, undefined)
  })

  it('columns either have a special meaning or are labels, and an empty cell sets nothing', () => {
    const { peers, labels } = parse(plain)
    const [first, , last] = peers
    assert.deepEqual(labels, ['Region'])
    assert.deepEqual(first, {
      name: 'hamburg-1',
      group: 'hh',
      labels: { Region: 'north' },
      upBytesPerMs: 2.5 * MBIT,
      downBytesPerMs: 16 * MBIT,
      capacity: 40,
      timezone: 'Europe/Berlin',
      online: { fromMinute: 480, toMinute: 1080, days: [1, 2, 3, 4, 5], sessionMs: null, spreadMs: 300_000 }
    })
    assert.deepEqual([last!.group, last!.online, last!.capacity], [null, null, null])
  })

  const german = plain.replaceAll(',', ';').replaceAll('2.5', '2,5')
  const same: [string, string | Uint8Array][] = [
    ['semicolons and decimal commas', german],
    ['tabs', plain.replaceAll(',', '\t')],
    ['Windows line ends and a byte-order mark', `\u{feff}${plain.replaceAll('\n', '\r\n')}`],
    ['line ends of old Macs', plain.replaceAll('\n', '\r')],
    ['UTF-16', utf16(plain)],
    ['UTF-16, the larger byte first', utf16(plain, true)],
    ['UTF-16 without a byte-order mark', Buffer.from(plain, 'utf16le')],
    ['the separator in a line of its own', `sep=;\r\n${german}`],
    ['quotes around all cells', plain.replaceAll(/[^,\n]+/g, '"$&"')],
    ['spaces around cells', plain.replaceAll(',', ' ,  ')],
    ['empty lines and columns', plain.replaceAll('\n', ',,\n,,,\n\n')],
    ['a title above the header', `Shops as of today\n\n${plain}`],
    [
      'another order of letters in the header',
      plain.replace('up (Mbit/s)', 'UP [MBit/s]').replace('time zone', 'TimeZone')
    ],
    [
      'units in the cells',
      plain.replace('up (Mbit/s)', 'up').replaceAll(',2.5,', ',2500 kbit/s,').replace(',10,', ',"10 Mbps",')
    ],
    ['times of the other half of the day', plain.replaceAll('18:00', '6:00 PM').replaceAll('08:00', '8:00 AM')],
    ['wide brackets in the header', plain.replace('up (Mbit/s)', 'up （Mbit/s）')],
    ['numbers with an exponent', plain.replaceAll(',2.5,', ',2.5E+00,')],
    ['no end of the last line', plain.trimEnd()]
  ]
  for (const [what, text] of same)
    it(`${what}: the same peers`, () => assert.deepEqual(parse(text).peers, parse(plain).peers))

  it('a quoted cell may contain separators, line breaks and quotes, and a number may be a string', () => {
    const { peers } = parse('name,site\n="007","5, ""Old"" Road\nDover"\n')
    assert.deepEqual([peers[0]!.name, peers[0]!.labels], ['007', { site: '5, "Old" Road\nDover' }])
  })

  const wrong: [string, string | Uint8Array, RegExp][] = [
    ['a speed without its unit', 'name,up\na,50\n', /row 2, column "up": "50" .*unit.*"50 Mbit\/s"/],
    [
      'a number of two meanings',
      'name,up (kbit/s)\na,1.234\n',
      /row 2, column "up \(kbit\/s\)": "1\.234".* 1234 or 1\.234/
    ],
    ['an unknown time zone', 'name,tz\na,Berlin\n', /row 2, column "tz": .*"Berlin".*"Europe\/Berlin"/],
    ['a time that is none', 'name,on,off\n\na,25:00,3:00\n', /row 3, column "on": "25:00".*"08:00"/],
    ['half of a time', 'name,on,off\na,8:00,\n', /row 2, column "on": .*"off"/],
    ['days that are none', 'name,days\na,mon-xyz\n', /column "days": "mon-xyz".*mon-fri/],
    ['a column without a name', 'name,\na,b\n', /column 2 .*"b" in row 2.* row 1/],
    [
      'two columns of one meaning',
      'up (Mbit/s),upload (Mbit/s)\n1,2\n',
      /columns "up \(Mbit\/s\)" and "upload \(Mbit\/s\)".*"up"/
    ],
    ['a quote that does not end', 'name,site\na,"b\n', /row 2: .*quote/],
    ['a code page of Windows', Buffer.from('name,site\na,b\nc,Köln\n', 'latin1'), /line 3: .*"CSV UTF-8"/],
    ['a group that is none', `group\n${'all\n'.repeat(65)}`, /group "all" has 65 .*\b64\b/],
    [
      'a row of totals',
      'name,up (Mbit/s)\na,1\nb,2\nTotal,3\n',
      /row 4: "Total" would be counted as a peer; delete the row/
    ],
    ['a speed that is not known', 'name,up\na,n/a\n', /row 2, column "up": "n\/a" .*Mbit\/s/],
    ['a remark below the table', 'name,site\na,b\n\nAs of today,\n', /row 4: "As of today" /],
    ['a fence around the table', 'name,site\na,b\n```\n', /row 3: "```" /],
    ['a capacity of nothing', 'name,capacity\na,0\n', /row 2, column "capacity": .*\b0\b/],
    [
      'a session that does not fit into its times',
      'name,session,opens,closes\na,20m,08:00,08:10\n',
      /row 2, column "session": .*longer/
    ],
    ['a column in another language', 'name;öffnet;schließt\na;08:00;20:00\n', /row 1: column "öffnet".*"opens"$/],
    [
      'a pair of times under other names',
      'name;geht auf;geht zu\na;08:00;20:00\n',
      /row 1: column "geht auf".*"08:00".*"opens" or "closes"/
    ],
    ['a peer that is there twice', 'name,site\na,x\nb,x\na,x\n', /row 4: "a".* row 2;/],
    ['nothing', 'name,up\n', /no peers/],
    ['another JSON', '{"peers": 3}', /peers: .*"upstart status --json"/]
  ]
  for (const [what, text, expected] of wrong)
    it(`${what} is rejected with its position and a fix`, () => {
      assert.throws(
        () => parse(text),
        (error: Error) => error.name === 'Malformed' && expected.test(error.message)
      )
    })

  it('a misspelt column is not treated as a label if its cells reveal its meaning', () => {
    for (const [header, cell, meant] of [
      ['Uplod (Mbit/s)', '2,5', 'upload'],
      ['Downlaod', '16 Mbit/s', 'down'],
      ['Timezon', 'Europe/Berlin', 'timezone'],
      ['Opnes', '08:00', 'opens']
    ])
      assert.throws(() => parse(`name;${header}\na;${cell}\n`), {
        message: `shops.csv: row 1: column "${header!.replace(/ \(.*/, '')}" is not recognised, and "${cell}" does not look like a label; did you mean ${meant}?`
      })
    assert.deepEqual(parse('name;town;floor\na;8;08:00\n').labels, ['town', 'floor'])
  })

  it('bandwidths and times are never treated as labels, whatever their columns are called', () => {
    for (const [header, cell, fix] of [
      ['Upload speed (Mbit/s)', '2,5', 'did you mean upload?'],
      ['max. down', '16 Mbit/s', 'did you mean down?'],
      ['Bandwidth (Mbit/s)', '2,5', 'rename the column to "up" or "down", or delete it'],
      ['Zone', 'Europe/Berlin', 'rename the column to "time zone", or delete it'],
      ['Hours', '08:00-20:00', 'split it into the columns "opens" and "closes"']
    ])
      assert.throws(() => parse(`name;${header}\na;${cell}\n`), {
        name: 'Malformed',
        message: new RegExp(`^shops.csv: row 1: column "${header!.replace(/ \(.*/, '')}".*"${cell}"`),
        fix
      })
    assert.deepEqual(parse('name;disk (GB);days on site\na;16;8\n').labels, ['disk (GB)', 'days on site'])
  })

  it('a thousands separator is recognised if other numbers reveal the decimal separator', () => {
    const { peers } = parse('name;up (kbit/s)\na;1.234\nb;0,5\n')
    assert.deepEqual(
      peers.map((one) => one.upBytesPerMs),
      [1234 / 8, 0.5 / 8]
    )
  })

  it('a smaller or larger fleet has the same shares, and whole groups', () => {
    const rows = Array.from({ length: 900 }, (_, index) => {
      const group = Math.floor(index / 3)
      return `${['dsl', 'fibre', 'lte'][group % 10 < 6 ? 0 : group % 10 < 9 ? 1 : 2]},g${group}`
    })
    const list = parse(`line,group\n${rows.join('\n')}`)
    for (const wanted of [30, 91, 900, 2700]) {
      const { rows, rowOf, groups } = buildInventory(list, wanted)
      const share = (line: string) => rowOf.filter((row) => rows[row]!.labels['line'] === line).length / wanted
      assert.equal(rowOf.length, wanted)
      assert.ok(Math.abs(share('dsl') - 0.6) <= 3 / wanted + 1e-9, `${wanted}: ${share('dsl')}`)
      assert.ok(Math.abs(share('lte') - 0.1) <= 3 / wanted + 1e-9, `${wanted}: ${share('lte')}`)
      assert.ok(groups.filter(([, members]) => members !== 3).length <= 1)
    }
  })

  describe('in a scenario', () => {
    let folder: string
    before(async () => {
      folder = await mkdtemp(join(tmpdir(), 'upstart-inventory-'))
      await writeFile(join(folder, 'shops.csv'), plain)
    })
    after(() => rm(folder, { recursive: true }))

    async function scenarioOf(yaml: string, peers?: number): Promise<Scenario> {
      const file = join(folder, 'x.yaml')
      await writeFile(file, yaml)
      const overrides = peers === undefined ? [] : [parseOverride('--peers', 'peers', String(peers))]
      const loaded = await loadScenario(file, overrides)
      return withFieldPositions(loaded, () => compile(loaded.document, loaded.enclosed, 1))
    }

    it('an inventory sets the number of peers, and their groups, labels, regions, time zones and online hours', async () => {
      const one = await scenarioOf(`
peers: shops.csv
topology: { kind: regions, latency: { north: { north: 5ms, west: 50ms }, west: { west: 9ms } } }
online: { from: "09:00", to: "17:00" }
upgrades: [{ fails: [{ share: 5%, where: { region: west } }], schedule: { when: immediately, constraints: [] } }]
`)
      assert.deepEqual([one.peers, one.groupSize, membersOf(one, 0)], [3, 2, [0, 1]])
      assert.deepEqual(labelsOf(one, 2), { region: 'west' })
      assert.deepEqual(
        [0, 2].map((node) => one.places!.names[placeOf(one, node)]),
        ['north', 'west']
      )
      assert.deepEqual(
        [0, 2].map((node) => timezoneOf(one, node)),
        ['Europe/Berlin', 'America/New_York']
      )
      assert.deepEqual(
        [0, 2].map((node) => onlineTimesOf(one, node)!.fromMinute),
        [480, 540]
      )
      assert.equal((await scenarioOf('peers: shops.csv\nupgrades: []', 6)).inventory!.rowOf.length, 6)
    })

    const unfit: [string, RegExp][] = [
      ['peers: shop.csv', /line 1, column 1: inventory: .*shop\.csv: /],
      ['inventory: shops.csv\ngroups: { size: 3 }', /line 2, column 11: groups\.size: .*"group"/],
      [
        'peers: shops.csv\nbandwidth: [{ where: { rack: a }, up: 1Mbit/s, down: 1Mbit/s }]',
        /bandwidth\.0\.where: .*"rack".*Region/
      ],
      ['peers: shops.csv', /inventory: boston .*version 2/]
    ]
    for (const [yaml, expected] of unfit)
      it(`${yaml.split('\n').at(-1)} is rejected at its field`, () => assert.rejects(scenarioOf(yaml), expected))
  })
})
