/** Copies a database while a random writer uses it, and kills both the writer and the copier. */
import assert from 'node:assert/strict'
import { type ChildProcess, fork } from 'node:child_process'
import { once } from 'node:events'
import { cpSync, mkdirSync, mkdtempSync, readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { DatabaseSync } from 'node:sqlite'
import { setTimeout as delay } from 'node:timers/promises'
import type { Mirrored } from '../../../../node/base/files/copy-pass.ts'
import { fileCalls } from '../../../../node/base/files/file-calls.ts'
import { isStopped } from '../../../../node/base/os/processes.ts'
import { Generator } from '../../../../src/prng.ts'
import { removeDirectory } from '../../../harness/removal.ts'
import type { Hazard } from './processes/random-writer.ts'

const CHECKPOINTS: Hazard[] = ['truncate', 'restart']
const OTHERS: Hazard[] = ['vacuum', 'large-wal', 'reconnect', 'exclusive', 'journal-mode', 'replace']

const hasEnded = ({ exitCode, signalCode }: ChildProcess): boolean => exitCode !== null || signalCode !== null

async function end(child: ChildProcess | undefined, signal: NodeJS.Signals): Promise<void> {
  if (child === undefined || hasEnded(child)) return
  child.kill(signal)
  await once(child, 'exit')
}

async function nextMessage<Message>(child: ChildProcess): Promise<Message> {
  const done = new AbortController()
  const exited = once(child, 'exit', done).then(([code]) => assert.fail(`${child.spawnargs} exited with ${code}`))
  const [message] = await Promise.race([once(child, 'message', done), exited]).finally(() => done.abort())
  return message
}

class Scenario {
  readonly #directory = mkdtempSync(join(tmpdir(), 'upstart-live-'))
  readonly #random: Generator
  readonly #hazards: readonly Hazard[]
  #writer: ChildProcess | undefined
  #copier: ChildProcess | undefined
  /** The number of instants at which the database had changed and was not compared in full. */
  tracked = 0

  constructor(seed: number, hazards: readonly Hazard[]) {
    this.#random = new Generator(seed)
    this.#hazards = hazards
    mkdirSync(this.#at('live'))
    writeFileSync(this.#at('acknowledged'), '')
  }

  #at(name: string): string {
    return join(this.#directory, name)
  }

  #fork(name: string, args: string[]): ChildProcess {
    return fork(join(import.meta.dirname, 'processes', name), args, { execArgv: [] })
  }

  async #startWriter(): Promise<void> {
    const args = [this.#at('live'), this.#at('acknowledged'), String(this.#random.bits()), ...this.#hazards]
    this.#writer = this.#fork('random-writer.ts', args)
    await nextMessage(this.#writer)
  }

  #pass(): Promise<Mirrored> {
    this.#copier ??= this.#fork('copier.ts', [this.#at('live'), this.#at('copy')])
    this.#copier.send('pass')
    return nextMessage(this.#copier)
  }

  async killCopier(): Promise<void> {
    await this.#awaitWrites()
    this.#copier?.send('pass')
    await delay(this.#random.below(4))
    await end(this.#copier, 'SIGKILL')
    this.#copier = undefined
  }

  #acknowledged(): number[] {
    return readFileSync(this.#at('acknowledged'), 'latin1').split('\n').slice(0, -1).map(Number)
  }

  async #awaitWrites(): Promise<void> {
    if (this.#writer === undefined) await this.#startWriter()
    const wanted = this.#acknowledged().length + 1 + this.#random.below(25)
    while (this.#acknowledged().length < wanted) {
      assert.ok(!hasEnded(this.#writer!), 'the writer failed')
      await delay(3)
    }
  }

  /** Copies while the writer runs, and once more after the signal: SIGSTOP for a backup, SIGTERM for an upgrade, SIGKILL for a crash. */
  async copyInstant(signal: 'SIGSTOP' | 'SIGTERM' | 'SIGKILL'): Promise<void> {
    for (let passes = 1 + this.#random.below(2); passes > 0; passes--) {
      await this.#awaitWrites()
      await this.#pass()
    }
    await this.#awaitWrites()
    const writer = this.#writer!
    if (signal === 'SIGSTOP') {
      writer.kill(signal)
      while (!isStopped(writer.pid!) && !hasEnded(writer)) await delay(1)
    } else {
      await end(writer, signal)
      this.#writer = undefined
    }
    assert.ok(!writer.exitCode, 'the writer failed')
    const { compared } = await this.#pass()
    if (compared.length === 0) this.tracked += 1
    this.#verify()
    writer.kill('SIGCONT')
  }

  #verify(): void {
    const names = readdirSync(this.#at('live'))
    assert.deepEqual(readdirSync(this.#at('copy')).sort(), names.sort())
    for (const name of names.filter((one) => !one.endsWith('-shm')))
      assert.ok(
        readFileSync(this.#at(`live/${name}`)).equals(readFileSync(this.#at(`copy/${name}`))),
        `${name} differs`
      )
    // Opening the copy itself would modify it, and the next pass would then compare it in full.
    removeDirectory(this.#at('opened'))
    cpSync(this.#at('copy'), this.#at('opened'), { recursive: true })
    using database = new DatabaseSync(this.#at('opened/app.db'))
    database.exec('PRAGMA synchronous = OFF')
    assert.equal(database.prepare('PRAGMA integrity_check').get()?.['integrity_check'], 'ok')
    const rows = database.prepare('SELECT id FROM receipt').all()
    const present = new Set(rows.map(({ id }) => id))
    assert.deepEqual(
      this.#acknowledged().filter((id) => !present.has(id)),
      []
    )
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all([end(this.#writer, 'SIGKILL'), end(this.#copier, 'SIGKILL')])
    removeDirectory(this.#directory)
  }
}

/** The seed chooses the hazards and the writes. The interleaving of the processes is left to the system. */
export function testLiveCopies(seeds: readonly number[], instants: number): void {
  before(function () {
    if (fileCalls() === undefined) this.skip() // lacks: Linux with koffi or FFI
  })

  for (const seed of seeds) {
    const random = new Generator(seed, 1)
    // Every eighth seed has only checkpoints, the next has all hazards, and each of the rest has one of the others.
    const others = [[], OTHERS, ...OTHERS.map((one) => [one])][seed % 8]!
    const hazards = [...CHECKPOINTS.filter(() => seed % 8 < 2 || random.chance(0.5)), ...others]
    it(`every copy is intact and has every acknowledged row (seed ${seed}: ${hazards.join(', ')})`, async () => {
      await using scenario = new Scenario(seed, hazards)
      const copierKilledAt = random.below(instants)
      const writerKilledAt = random.below(instants)
      for (let instant = 0; instant < instants; instant++) {
        if (instant === copierKilledAt) await scenario.killCopier()
        await scenario.copyInstant(instant === writerKilledAt ? 'SIGKILL' : 'SIGSTOP')
      }
      await scenario.copyInstant('SIGTERM')
      if (others.length === 0) assert.ok(scenario.tracked > 0, 'the database was always compared in full')
    }).timeout(120_000)
  }
}
