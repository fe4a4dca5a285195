import assert from 'node:assert/strict'
import { mkdir, mkdtemp, readFile, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { transformOf } from '../../../../node/library/program/transform.ts'
import type { LinkState, TransformContext, Value } from '../../../../src/index.ts'

describe('a migration that is a program', () => {
  let directory: string
  beforeEach(async () => {
    directory = await mkdtemp(join(tmpdir(), 'transform-'))
  })
  afterEach(async () => await rm(directory, { recursive: true }))

  /** A link state with a real directory and a stubbed entry store. */
  async function link(name: string, entries: [string, Value][] = []): Promise<LinkState> {
    await mkdir(join(directory, name))
    const state = { entries: () => entries, put: (key: string, value: Value) => entries.push([key, value]) }
    return { directory: join(directory, name), state: state as unknown as LinkState['state'] }
  }
  const around = { from: 1, peer: 'me', group: null, future: null, log: () => undefined, progress: () => undefined }
  const shell = (script: string) => transformOf({ command: ['sh', '-c', script], files: [] }, '')

  it('a file that the program itself uses for its entries remains part of its state', async () => {
    const old = await link('old')
    const next = await link('new')
    const past = await link('past')
    await writeFile(join(old.directory, 'entries.json'), '{"guest":"Ada"}')
    const context: TransformContext = { ...around, to: 2, old, new: next, past, skipped: [] }
    await shell('cp "$UPSTART_OLD_STATE"/* "$UPSTART_NEW_STATE"')(context)
    assert.equal(await readFile(join(next.directory, 'entries.json'), 'utf8'), '{"guest":"Ada"}')
    assert.deepEqual([...next.state.entries()], [])
  })

  it('R5: the program reads the future state and writes the past state of a skipped version', async () => {
    const old = await link('old')
    const next = await link('new')
    const past = await link('past')
    const kept: [string, Value][] = []
    const skipped = { version: 2, future: await link('future-2', [['guest', 'Ada']]), past: await link('past-2', kept) }
    const context: TransformContext = { ...around, to: 3, old, new: next, past, skipped: [skipped] }
    await shell('cp "$UPSTART_FUTURE_STATE_2"/upstart-entries.json "$UPSTART_PAST_STATE_2"')(context)
    assert.deepEqual(kept, [['guest', 'Ada']])
  })
})
