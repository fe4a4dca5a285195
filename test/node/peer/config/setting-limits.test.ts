import assert from 'node:assert/strict'
import { readConfiguration } from '../../../../node/peer/config/configuration-loader.ts'
import { FIELDS, type FieldName } from '../../../../node/peer/config/settings.ts'

/** The values at a limit, the values just beyond it, and the words with which the refusal names the limit. */
type Limit = [at: string[], beyond: string[], named: string]

const value = (at: string | number, beyond: string | number, named: string): Limit => [[`${at}`], [`${beyond}`], named]
const length = (most: number, prefix = '', suffix = '', named = `at most ${most} characters`): Limit => {
  const make = (count: number) => prefix.padEnd(count - suffix.length, 'a') + suffix
  return value(make(most), make(most + 1), named)
}
const count = (most: number, make: (n: number) => string, what = 'values'): Limit => {
  const all = Array.from({ length: most + 1 }, (_, n) => make(n + 1))
  return [all.slice(1), all, `at most ${most} ${what}`]
}
const range = (least: number, most: number): Limit[] => [
  value(least, least - 1, `from ${least} to ${most}`),
  value(most, most + 1, `from ${least} to ${most}`)
]
const durations = (leastMs: number, least: string, mostMs: number, most: string): Limit[] => [
  value(leastMs, leastMs - 1, `at least ${least}`),
  value(mostMs, mostMs + 1, `at most ${most}`)
]
const socket = (prefix: string): Limit => length(prefix.length + 103, prefix, '', 'the limit is 103')

const DAY_MS = 86_400_000
const PATH = [length(4095)]
const SERVICES = [count(32, (n) => `S${n}`), length(64, '', '', 'at most 63 letters')]
const LISTENERS = [count(32, (n) => `S=127.0.0.1:${n}`), socket('S=unix:')]
const HOSTS = [count(64, (n) => `h${n}`), length(253)]
const PORT = value('/ip4/127.0.0.1/tcp/65535', '/ip4/127.0.0.1/tcp/65536', 'from 0 to 65535')

const LIMITS: Partial<Record<FieldName, Limit[]>> = {
  data: PATH,
  root: PATH,
  ticket: PATH,
  recordRequests: PATH,
  listen: [count(8, (n) => `/ip4/127.0.0.1/tcp/${n}`), length(200, '/dns4/', '/tcp/1'), PORT],
  announce: [count(8, (n) => `/ip4/127.0.0.1/tcp/${n}`), length(140, '/dns4/', '/tcp/1'), PORT],
  bootstrap: [count(64, (n) => `/ip4/127.0.0.1/tcp/${n}/p2p/P`), length(200, '/dns4/', '/tcp/1/p2p/P')],
  name: [length(64, 'a-', '', '1 to 64')],
  group: [length(64, '', '', '1 to 64')],
  labels: [
    count(16, (n) => `k${n}=v`, 'labels'),
    length(66, 'k=', '', 'the value of a label must have at most 64 characters'),
    length(66, '', '=v', 'the name of a label must have 1 to 64 characters')
  ],
  classes: SERVICES,
  adopt: SERVICES,
  allow: [
    count(64, (n) => `/srv/${n}`),
    length(200, '/srv/'),
    length(206, 'write:/srv/', '', 'at most 200 characters')
  ],
  ignoreOpenBy: [count(64, (n) => `p${n}`), length(64)],
  portsAddresses: [count(8, (n) => `127.0.0.${n}`)],
  memoryLimitMib: range(32, 2 ** 20),
  serverMemoryLimitMib: range(32, 2 ** 26),
  cpuLimit: [value(0.1, 0.09, 'at least 0.1 CPUs'), value(1024, 1025, 'at most 1024 CPUs')],
  keepReleases: range(0, 30),
  uploadLimitKib: range(1, 2 ** 30),
  relayLimitKib: range(1, 2 ** 30),
  bundleQuotaMib: range(1, 2 ** 30),
  joinTimeoutMs: durations(1000, '1s', 7 * DAY_MS, '7d'),
  drainMs: durations(0, '0', 600_000, '10m'),
  keepMs: durations(0, '0', 366 * DAY_MS, '366d'),
  keepStatesMs: durations(3_600_000, '60m', 366 * DAY_MS, '366d'),
  mayBeOffMs: durations(60_000, '60s', 30 * DAY_MS, '30d'),
  reportIntervalMs: durations(100, '100ms', 10_000, '10s'),
  proxyWaitMs: durations(0, '0', 3_600_000, '60m'),
  http: [socket('unix:'), value('127.0.0.1:65535', '127.0.0.1:65536', 'from 0 to 65535')],
  gateway: LISTENERS,
  proxy: [...LISTENERS, value('S=127.0.0.1:65535', 'S=127.0.0.1:65536', 'from 0 to 65535')],
  overwriteForwardedFor: [count(32, (n) => `S${n}`), socket('unix:')],
  allowedHosts: HOSTS,
  proxyNames: HOSTS,
  notify: [length(2048, 'http://127.0.0.1/')],
  sandbox: [value('none', 'other', 'auto, bwrap or none')],
  notifyFormat: [value('teams', 'other', 'one of auto, json')],
  logLevel: [value('debug', 'other', 'the levels are')],
  uploadHours: [value('22:00-23:59', '22:00-25:00', '22:00-06:00')]
}

describe('the limits of settings', () => {
  for (const { name, flag } of FIELDS.filter(({ kind }) => kind !== 'switch'))
    it(`--${flag} is accepted at its limits, and a refusal names the limit`, async () => {
      const read = (values: string[]) =>
        readConfiguration(['--data=d', '--root=r', ...values.map((one) => `--${flag}=${one}`)])
      for (const [at, beyond, named] of LIMITS[name] ?? assert.fail('the table lacks this setting')) {
        await read(at)
        await assert.rejects(read(beyond), { name: 'Usage', message: new RegExp(`^--${flag}: .*${named}`) })
      }
    })
})
