import assert from 'node:assert/strict'
import { execFileSync, spawn, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import {
  closeSync,
  constants,
  existsSync,
  fstatSync,
  mkdtempSync,
  openSync,
  readFileSync,
  readSync,
  rmSync
} from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { pathToFileURL } from 'node:url'
import { LogOutput } from '../../../../node/base/os/log-output.ts'

const BOUND_MS = 10_000

describe('log output', () => {
  let directory: string
  beforeEach(() => {
    directory = mkdtempSync(join(tmpdir(), 'upstart-log-'))
  })
  afterEach(() => rmSync(directory, { recursive: true }))

  const messagesIn = (text: string): string[] =>
    text
      .trim()
      .split('\n')
      .map((line) => (line.startsWith('{') ? JSON.parse(line).msg : line))

  it('lines have a priority prefix only in the systemd journal', async () => {
    const lines = [
      '{"level":30,"msg":"a"}',
      '{"level":40,"msg":"b"}',
      '{"level":60,"msg":"c"}',
      'upstart-peer: NoSpace'
    ]
    const logged = async (name: string, otherStream?: string) => {
      const descriptor = openSync(join(directory, name), 'w')
      const { dev, ino } = fstatSync(descriptor, { bigint: true })
      process.env['JOURNAL_STREAM'] = otherStream ?? `${dev}:${ino}`
      const output = new LogOutput(descriptor)
      delete process.env['JOURNAL_STREAM']
      output.write(`${lines.join('\n')}\n`)
      await output.flush(BOUND_MS)
      closeSync(descriptor)
      return readFileSync(join(directory, name), 'utf8').trim().split('\n')
    }
    assert.deepEqual(
      await logged('journal'),
      [6, 4, 2, 3].map((priority, at) => `<${priority}>${lines[at]}`)
    )
    assert.deepEqual(await logged('redirected', '1:1'), lines)
  })

  it('logging resumes after a full disk, and reports how many lines are missing', async function () {
    if (!existsSync('/dev/full')) return this.skip() // lacks: a device that is always full
    const full = openSync('/dev/full', 'w')
    const output = new LogOutput(full)
    for (const line of ['one\n', 'two\nthree\n']) {
      output.write(line)
      await output.flush(BOUND_MS)
    }
    assert.equal(output.obstacle, 'the disk is full')
    closeSync(full)
    const file = join(directory, 'log')
    // Simulate freed space. The file gets the same descriptor, because the lowest free number is reused.
    const descriptor = openSync(file, 'w')
    assert.equal(descriptor, full)
    for (const line of ['four\n', 'five\n']) {
      output.write(line)
      await output.flush(BOUND_MS)
    }
    assert.deepEqual(messagesIn(readFileSync(file, 'utf8')), [
      '3 lines of this log were dropped: the disk is full',
      'four',
      'five'
    ])
    assert.equal(output.obstacle, undefined)
    closeSync(descriptor)
  })

  it('untrusted text cannot control a terminal', async () => {
    const file = join(directory, 'log')
    const descriptor = openSync(file, 'w')
    const output = new LogOutput(descriptor)
    output.write(`${JSON.stringify({ msg: 'a\x9b31m\u202eb' })}\n`)
    await output.flush(BOUND_MS)
    const text = readFileSync(file, 'utf8')
    assert.match(text, /^[ -~]+\n$/)
    assert.deepEqual(messagesIn(text), ['a\x9b31m\u202eb'])
    closeSync(descriptor)
  })

  const module = pathToFileURL(join(import.meta.dirname, '../../../../node/base/os/log-output.ts')).href
  const script = (body: string): string[] => [
    '--input-type=module',
    '--eval',
    `import { LogOutput } from '${module}'; const output = LogOutput.ofProcess(); ${body}`
  ]

  it('the last lines of a process that fails are kept', () => {
    const printing = script(`for (let at = 0; at < 100; at++) output.write(at + '\\n'); process.exit(1)`)
    const { stderr } = spawnSync(process.execPath, printing, { encoding: 'utf8' })
    assert.equal(stderr.trim().split('\n').length, 100)
  })

  it('a stuck reader does not prevent a process from exiting', async () => {
    const body = `output.write('x'.repeat(900_000) + '\\n'); process.exitCode = 3; await output.flush(50); process.exit(3)`
    // The child's output is never read.
    const child = spawn(process.execPath, script(body), { stdio: ['ignore', 'ignore', 'pipe'] })
    assert.deepEqual(await once(child, 'exit'), [3, null])
  })

  it('a truncated line counts once, however many later lines are lost', async () => {
    const pipe = join(directory, 'pipe')
    execFileSync('mkfifo', [pipe])
    const listen = () => openSync(pipe, constants.O_RDONLY | constants.O_NONBLOCK)
    const reader = listen()
    const descriptor = openSync(pipe, constants.O_WRONLY | constants.O_NONBLOCK)
    const output = new LogOutput(descriptor)
    // This line is larger than a pipe's buffer.
    output.write(`${'x'.repeat(100_000)}\n`)
    await output.flush(100)
    closeSync(reader)
    await output.flush(BOUND_MS)
    for (const line of ['a\n', 'b\n']) {
      output.write(line)
      await output.flush(BOUND_MS)
    }
    const next = listen()
    output.write('c\n')
    let text = ''
    const buffer = Buffer.alloc(1 << 16)
    while (!text.endsWith('c\n')) {
      try {
        text += buffer.toString('latin1', 0, readSync(next, buffer))
      } catch (error) {
        assert.equal((error as NodeJS.ErrnoException).code, 'EAGAIN')
        await delay(5)
      }
    }
    const [cut, notice, last] = messagesIn(text)
    assert.match(cut!, /^x+$/)
    assert.match(notice!, /^3 lines of this log were dropped/)
    assert.equal(last, 'c')
    for (const one of [next, descriptor]) closeSync(one)
  })

  it('lines are dropped and counted while the reader is stuck', async () => {
    const pipe = join(directory, 'pipe')
    execFileSync('mkfifo', [pipe])
    const descriptor = openSync(pipe, constants.O_RDWR | constants.O_NONBLOCK)
    const output = new LogOutput(descriptor)
    const count = 3_000
    for (let at = 0; at < count; at++) output.write(`${String(at).padEnd(999)}\n`)
    await output.flush(100)
    let text = ''
    const read = async (isRead: () => boolean): Promise<void> => {
      const buffer = Buffer.alloc(1 << 16)
      while (!isRead()) {
        try {
          text += buffer.toString('latin1', 0, readSync(descriptor, buffer))
        } catch (error) {
          assert.equal((error as NodeJS.ErrnoException).code, 'EAGAIN')
          await delay(5)
        }
      }
    }
    output.write('last\n')
    await read(() => text.includes('last\n') || /dropped.*\n/.test(text))
    output.write('end\n')
    await read(() => text.endsWith('end\n'))
    const messages = messagesIn(text)
    const dropped = messages.reduce((sum, one) => sum + Number(/^(\d+) lines .* too slow$/.exec(one)?.[1] ?? 0), 0)
    const kept = messages.filter((one) => !one.includes('dropped') && one !== 'end')
    assert.ok(dropped > 0)
    assert.equal(kept.length + dropped, count + 1)
    closeSync(descriptor)
  })
})
