/** The logs of several hosts as one. */

import assert from 'node:assert/strict'
import { Readable } from 'node:stream'
import { type Batches, followLogs, type HostLine, mergeLogs } from '../../../../node/cli/monitoring/merged-logs.ts'
import { Refusal } from '../../../../src/errors.ts'

const SECONDS: Record<string, number[]> = { a: [1, 3], b: [2] }

async function* readLog(host: string): Batches {
  if (SECONDS[host] === undefined) throw new Refusal('Unreachable', 'no route')
  yield { lines: SECONDS[host].map((one) => ({ at: new Date(1000 * one).toISOString(), by: 'peer', text: `${one}` })) }
}

describe('the logs of several hosts', () => {
  for (const [merge, expected] of [
    [mergeLogs, 'a1,b2,a3'],
    [followLogs, 'a1,a3,b2']
  ] as const)
    it(`${merge.name} names each line's host, warns of a host that fails, and fails if all do`, async () => {
      const warnings: string[] = []
      const read = (...hosts: string[]): Promise<{ lines: HostLine[] }[]> =>
        Readable.from(
          merge({ hosts, open: async (host) => readLog(host), warn: (text) => warnings.push(text) })
        ).toArray()
      const lines = (await read('a', 'off', 'b')).flatMap((one) => one.lines)
      assert.equal(lines.map(({ host, text }) => host + text).join(), expected)
      assert.deepEqual(warnings, ['the log of off is missing: no route'])
      await assert.rejects(read('off', 'lost'), { code: 'Unreachable' })
    })
})
