/**
 * Runs the peer under check with real processes, as in a fleet (SPEC Q5). The object and the transform function each get their
 * own process, which a history can kill with SIGKILL. This stage is slow, so it runs only a few histories.
 */

import { mkdtemp } from 'node:fs/promises'
import { join } from 'node:path'
import { answerOfOther } from '../../../src/spec/stages/other-classes.ts'
import type { Stage, Subject } from '../../../src/spec/stages/stage.ts'
import { StandIn } from '../../../src/spec/stages/stand-in.ts'
import { listNeeds } from '../../../src/upgrade/permissions.ts'
import type { Value } from '../../../src/versions/author-api.ts'
import { PROVIDED } from '../../../src/versions/chain-interface.ts'
import { Encoded } from '../../base/encoding/encoded-value.ts'
import { removeTree } from '../../base/files/removed-trees.ts'
import type { ObjectProcess, Outward } from '../../peer/process-protocol/host.ts'
import { ProcessHost } from '../../peer/processes/process-host.ts'
import { CHECKED, isIdempotent, type LinkedCode, planTransform, selectLinks, withRetries } from './code.ts'
import type { DiskSurroundings } from './disk-stage.ts'

const STOP_MS = 5_000
/** The timeout for a call. It matches the watchdog's limit for in-memory calls, so that a busy machine does not cause a false violation. */
const CALL_MS = 300_000

export class ProcessStage implements Stage {
  readonly name = 'in processes'
  readonly #code: LinkedCode
  readonly #directory: string
  /** All histories share one host, so they also share the host's cache of compiled code. */
  readonly #host: ProcessHost
  readonly #around: ProcessSurroundings

  /**
   * @param directory the directory for the working files of the check, which the caller removes
   * @param codeDirectories the directories that sandboxed processes may read
   */
  constructor(code: LinkedCode, directory: string, codeDirectories: string[], around: ProcessSurroundings = {}) {
    this.#around = around
    this.#code = code
    this.#directory = directory
    // Authors run the check on their own code, so the code is granted everything that it asks for.
    this.#host = new ProcessHost({
      directory: join(directory, 'host'),
      allowed: listNeeds(code.needs),
      codeDirectories
    })
  }

  async open(): Promise<Subject> {
    const directory = await mkdtemp(join(this.#directory, 'history-'))
    const subject = new ProcessSubject(this.#code, this.#host, directory, createOutward(this.#around))
    await subject.start()
    return subject
  }
}

/** The peer that one history runs against. Attempt 1 holds the state before the upgrade, and attempt 2 holds the state after it. */
class ProcessSubject implements Subject {
  readonly #code: LinkedCode
  readonly #host: ProcessHost
  readonly #directory: string
  readonly #outward: Outward
  #process!: ObjectProcess
  #attempt = 1
  #simulated = false
  #calls = 0

  constructor(code: LinkedCode, host: ProcessHost, directory: string, outward: Outward) {
    this.#outward = outward
    this.#code = code
    this.#host = host
    this.#directory = directory
  }

  call(version: number, method: string, args: readonly Value[]): Promise<Value> {
    const callId = `call-${++this.#calls}`
    const call = { version, method, args: Encoded.of(args), callId, held: false, timeoutMs: CALL_MS }
    return withRetries(
      () => isIdempotent(this.#code, version, method),
      async () => (await this.#process.call(call)).value
    )
  }

  async simulate(): Promise<void> {
    const { future } = this.#code
    if (this.#simulated || this.#attempt > 1 || future === null) return
    await this.#process.simulate(future)
    this.#simulated = true
  }

  async upgrade(): Promise<void> {
    await this.#process.stop(STOP_MS)
    const directories = { oldDirectory: this.#at(1), newDirectory: this.#at(2) }
    const plan = { ...planTransform(this.#code, this.#simulated), ...directories, needs: this.#code.needs }
    await (await this.#host.warmTransform(plan)).run(() => undefined)
    this.#attempt = 2
    await this.start()
  }

  async restart(): Promise<void> {
    await this.#process.kill()
    await this.start()
  }

  elapse(): Promise<void> {
    throw new Error('cannot advance time, because a separate process uses the real clock')
  }

  async close(): Promise<void> {
    await this.#process.stop(STOP_MS)
    await removeTree(this.#directory)
  }

  async start(): Promise<void> {
    const links = selectLinks(this.#code, this.#attempt > 1, this.#simulated)
    const attemptDirectory = this.#at(this.#attempt)
    this.#process = await this.#host.warm(
      { ...CHECKED, attemptDirectory, links, needs: this.#code.needs },
      this.#outward
    )
    await this.#process.start()
    this.#process.serve()
  }

  #at(attempt: number): string {
    return join(this.#directory, 'objects', String(attempt))
  }
}

type ProcessSurroundings = Pick<DiskSurroundings, 'others' | 'openStandIn'>

function createOutward({ others, openStandIn }: ProcessSurroundings): Outward {
  const standIn = openStandIn?.() ?? new StandIn(undefined)
  const call: Outward['call'] = async (request) => {
    const decoded = { ...request, args: request.args.value as Value[] }
    return Encoded.of(request.class === PROVIDED ? await standIn.answer(decoded) : answerOfOther(others, decoded))
  }
  return { call, members: () => [], log: () => undefined }
}
