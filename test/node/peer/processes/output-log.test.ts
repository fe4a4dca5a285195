/** Tests the size-limited log files that hold the output of objects. */
import assert from 'node:assert/strict'
import { appendFileSync, mkdtempSync, readdirSync, renameSync, rmSync, statSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { followLines, lastLines, OutputLog, printingObjects } from '../../../../node/peer/processes/output-log.ts'

describe('output of objects', () => {
  let directory: string
  beforeEach(() => {
    directory = mkdtempSync(join(tmpdir(), 'upstart-output-'))
  })
  afterEach(() => rmSync(directory, { recursive: true }))

  const line = (text: string) => ({ at: new Date(0).toISOString(), by: 'Cart@1', text })
  const print = async (texts: readonly string[]): Promise<void> => {
    const log = new OutputLog(directory)
    for (const text of texts) log.write('Cart', line(text))
    await log.close()
  }
  const last = async (count: number) => (await lastLines(directory, 'Cart', { last: count })).map(({ text }) => text)

  it('survives restarts and half-written lines, and cannot forge log entries', async () => {
    await print(['one', 'two\n{"at":"","by":"peer","text":"imitated"}'])
    appendFileSync(join(directory, 'Cart.log'), '{"at":"19')
    await print(['three'])
    assert.deepEqual(await last(10), ['one', 'two\n{"at":"","by":"peer","text":"imitated"}', 'three'])
    assert.deepEqual(await last(1), ['three'])
    assert.deepEqual(await printingObjects(directory), ['Cart'])
    assert.equal(statSync(join(directory, 'Cart.log')).mode & 0o077, 0)
    // Simulate a crash in the middle of a log rotation.
    renameSync(join(directory, 'Cart.log'), join(directory, 'Cart.log.1'))
    assert.deepEqual([await printingObjects(directory), await last(1)], [['Cart'], ['three']])
  })

  it('is limited in size, and the newest lines are kept', async () => {
    const long = 'x'.repeat(500_000)
    for (let at = 0; at < 20; at++) await print([`${at} ${long}`])
    const sizes = readdirSync(directory).map((name) => statSync(join(directory, name)).size)
    assert.equal(sizes.length, 2)
    for (const size of sizes) assert.ok(size <= 2 * 1024 * 1024, `${size} bytes`)
    assert.deepEqual(
      (await last(4)).map((text) => text.split(' ')[0]),
      ['16', '17', '18', '19']
    )
  })

  it('keeps the end of a burst that comes faster than it can be written', async () => {
    await print([...Array.from({ length: 5 }, () => 'x'.repeat(300_000)), `the error ${'x'.repeat(300_000)}`])
    const texts = await last(10)
    assert.deepEqual([texts[0]!.split(':')[0], texts.at(-1)!.slice(0, 9)], ['3 lines were dropped', 'the error'])
  })

  it('is followed without the marked health checks', async () => {
    await print(['one'])
    const log = new OutputLog(directory)
    const seen: string[] = []
    for await (const lines of followLines(directory, 'Cart', { last: 1, hidesChecks: true })) {
      seen.push(...lines.map(({ text }) => text))
      if (seen.length > 1) break
      log.write('Cart', { ...line('GET /health'), isHealthCheck: true })
      log.write('Cart', line('two'))
    }
    assert.deepEqual(seen, ['one', 'two'])
  })

  it('is followed across log rotations, with each line once and in order', async () => {
    await print(['0', '1'])
    const ending = new AbortController()
    const seen: number[] = []
    const log = new OutputLog(directory)
    let written = 1
    for await (const lines of followLines(directory, 'Cart', { last: 1 }, ending.signal)) {
      seen.push(...lines.map(({ text }) => Number(text.split(' ')[0])))
      if (seen.at(-1)! >= 19) ending.abort()
      if (seen.at(-1) !== written) continue
      // Five of these lines fit in one file.
      for (const next of [1, 2]) log.write('Cart', line(`${written + next} ${'x'.repeat(400_000)}`))
      written += 2
      await log.close()
    }
    assert.deepEqual(
      seen,
      Array.from({ length: 19 }, (_, at) => at + 1)
    )
  })
})
