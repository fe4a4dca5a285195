/** The steps of a life in which the operator uses `upstart run`: a console in a real terminal, and a task that writes during a release. */
import { type ChildProcessWithoutNullStreams, spawn } from 'node:child_process'
import { once } from 'node:events'
import { setTimeout as delay } from 'node:timers/promises'
import { stripVTControlCharacters } from 'node:util'
import { quoteWords } from '../../../src/shell-words.ts'
import type { Operator } from './operator.ts'
import { lastLines } from './shell.ts'

const PATIENCE_MS = 300_000
const POLL_MS = 100
const WRITE_PAUSE_MS = 500
/** The number of rows that the task writes after the release has begun to wait for it. */
const LATE_WRITES = 10
/** The client's own keys stay far below these numbers. */
const CONSOLE_KEY = 'key-800000'
const FIRST_TASK_KEY = 900_000

/** A command that the operator types into. */
class Conversation implements Disposable {
  readonly #child: ChildProcessWithoutNullStreams
  readonly #closed: Promise<unknown[]>
  #output = ''

  constructor({ project }: Operator, [program, ...args]: readonly string[]) {
    const { shell, directory } = project
    shell.record(`$ ${[program, ...args].join(' ')}`)
    this.#child = spawn(program!, args, {
      cwd: directory,
      env: { ...shell.environment, TERM: 'xterm', SHELL: '/bin/sh' }
    })
    this.#closed = once(this.#child, 'close').finally(() => shell.record(stripVTControlCharacters(this.#output)))
    for (const stream of [this.#child.stdout, this.#child.stderr])
      stream.setEncoding('utf8').on('data', (text: string) => {
        this.#output += text
        // A line editor asks its terminal where the cursor is, and waits for the response.
        this.type('\x1b[1;1R'.repeat(text.split('\x1b[6n').length - 1))
      })
  }

  type(text: string): void {
    if (text !== '') this.#child.stdin.write(text)
  }

  async expect(pattern: RegExp): Promise<void> {
    const read = (): string => stripVTControlCharacters(this.#output)
    for (const end = performance.now() + PATIENCE_MS; !pattern.test(read()); await delay(POLL_MS))
      if (this.#child.exitCode !== null || performance.now() > end)
        throw new Error(`"upstart run" has not printed ${pattern}:\n${lastLines(read(), 8)}`)
  }

  /** @param endsInput whether the command exits only at the end of its input */
  async awaitSuccess(endsInput: boolean): Promise<void> {
    if (endsInput) this.#child.stdin.end()
    const [code] = await this.#closed
    if (code !== 0) throw new Error(`"upstart run" exited with ${code}:\n${lastLines(this.#output, 8)}`)
  }

  [Symbol.dispose](): void {
    this.#child.kill('SIGKILL')
  }
}

export async function useConsole(operator: Operator): Promise<void> {
  const { command, prompt, store } = operator.driver.tasks!.console
  const line = `stty rows 40 cols 200; exec ${quoteWords(operator.fleet.commandOf('run', '--', ...command))}`
  using terminal = new Conversation(operator, ['script', '--quiet', '--return', '--command', line, '/dev/null'])
  await terminal.expect(prompt)
  await operator.writeBy(CONSOLE_KEY, async () => {
    terminal.type(`${store(CONSOLE_KEY)}\r`)
    await terminal.expect(new RegExp(`stored ${CONSOLE_KEY} in a terminal`))
  })
  terminal.type('exit\r')
  await terminal.awaitSuccess(false)
}

/** @param release makes a release, and resolves when it has been rolled out */
export async function writeDuringRelease(operator: Operator, release: () => Promise<void>): Promise<void> {
  using task = new Conversation(operator, operator.fleet.commandOf('run', '--', ...operator.driver.tasks!.writer))
  let number = FIRST_TASK_KEY
  const write = async (): Promise<void> => {
    const key = `key-${number++}`
    await operator.writeBy(key, async () => {
      task.type(`${key}\n`)
      await task.expect(new RegExp(`stored ${key}`))
    })
    await delay(WRITE_PAUSE_MS)
  }
  await task.expect(/^ready$/m)
  await write()
  let isReleased = false
  const released = Promise.allSettled([release()]).finally(() => {
    isReleased = true
  })
  const isWaiting = async (): Promise<boolean> =>
    Object.values((await operator.fleet.readStatus()).objects).some(({ why }) => why?.kind === 'task')
  while (!isReleased && !(await isWaiting())) await write()
  for (let count = 0; count < LATE_WRITES; count++) await write()
  if (isReleased) operator.note(operator.report.faults, 'the release has not waited for the task')
  await task.awaitSuccess(true)
  const [outcome] = await released
  if (outcome.status === 'rejected') throw outcome.reason
}
