import assert from 'node:assert/strict'
import { mkdtemp, readFile, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { readConfiguration } from '../../../../node/peer/config/configuration-loader.ts'
import { ConfigurationWatch } from '../../../../node/peer/config/configuration-watch.ts'
import type { Configuration } from '../../../../node/peer/config/settings.ts'
import type { Refusal } from '../../../../src/errors.ts'
import { until } from '../../../harness/fleet.ts'

describe('configuration file', () => {
  it('changes are applied, including changes that are made during startup', async () => {
    const directory = await mkdtemp(join(tmpdir(), 'upstart-configuration-'))
    const file = join(directory, 'peer.yaml')
    const read = async () => ({ name: await readFile(file, 'utf8') }) as Configuration
    await writeFile(file, 'changed while it started')
    const followed: unknown[] = []
    const watch = new ConfigurationWatch({ file, read }, async ({ name }) => {
      followed.push(name)
    })
    try {
      await until('the first change is followed', () => followed.length === 1)
      await writeFile(file, 'changed again')
      await until('the second change is followed', () => followed.length === 2)
      assert.deepEqual(followed, ['changed while it started', 'changed again'])
    } finally {
      watch.close()
      await rm(directory, { recursive: true })
    }
  })

  it('J9: an error keeps its whole fix in the field that the status shows', async () => {
    const directory = await mkdtemp(join(tmpdir(), 'upstart-configuration-'))
    const file = join(directory, 'peer.yaml')
    try {
      for (const [text, fix] of [
        ['lables: {}', / labels\?; .*--print-config$/],
        ['ticket: ~/ticket', / \/.*ticket; .*--help$/],
        ['-----BEGIN PUBLIC KEY-----', /\bfile$/]
      ] as const) {
        await writeFile(file, text)
        const read = readConfiguration(['--config', file, '--data', 'data', '--root', 'root.json'], {})
        await assert.rejects(read, (refusal: Refusal) => fix.test(refusal.fix ?? '') && !refusal.problem.includes('; '))
      }
    } finally {
      await rm(directory, { recursive: true })
    }
  })
})
