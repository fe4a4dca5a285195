/** SPEC Z3: how a peer answers `upstart adopt`. */
import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { existsSync, mkdirSync, mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { isPortTaken } from '../../../../../node/base/os/listening-ports.ts'
import type { ObjectProcess } from '../../../../../node/peer/process-protocol/host.ts'
import { markOfProcess, withMark } from '../../../../../node/peer/processes/process-mark.ts'
import { copyOf, directoryOf } from '../../../../../node/peer/store/adoption-directory.ts'
import { AdoptionRequests, type AdoptionRequestsInit } from '../../../../../node/platform/adoption/daemon/adoptions.ts'
import { TrialStart } from '../../../../../node/platform/adoption/daemon/trial-start.ts'
import { askPeer } from '../../../../../node/platform/adoption/peer-requests.ts'
import { UpgradeLog } from '../../../../../src/upgrade/log.ts'
import { until } from '../../../../harness/fleet.ts'
import { freePort } from '../../../../harness/free-port.ts'

describe('Z3: how a peer answers adoption requests', () => {
  let data: string
  beforeEach(() => {
    data = mkdtempSync(join(tmpdir(), 'upstart-answers-'))
    mkdirSync(directoryOf(data, 'Notes'), { recursive: true })
  })
  afterEach(() => rmSync(data, { recursive: true, force: true }))

  const objects = new Map<string, object>()
  let adoptions: AdoptionRequests
  afterEach(() => {
    adoptions.close()
    objects.clear()
  })

  /** Starts the peer's side, up to the moment at which the core boots. */
  function start(parts: object = {}): void {
    const core = {
      id: 'a',
      objects,
      adoptions: new Map([['Notes', { step: 'returned' }]]),
      view: { all: () => [] },
      log: new UpgradeLog('fleet')
    }
    const others = {
      objects: { isBusy: () => false, filesOf: () => 'files' },
      listeners: { isChanging: false, proxiesOf: () => [] },
      options: { allowedHosts: [], proxyNames: [] },
      returning: new Map(),
      loop: {},
      sandbox: { bwrap: null },
      log: { error: assert.fail, info: () => undefined }
    }
    adoptions = new AdoptionRequests({ core, data, ...others, ...parts } as unknown as AdoptionRequestsInit)
    adoptions.start()
  }

  function boot(): void {
    objects.set('Notes', { state: { current: { version: 1, attempt: 1 } } })
    adoptions.onSettled()
  }

  it('a starting peer answers once it has loaded its objects', async () => {
    start()
    const asked = askPeer(data, 'Notes', { order: 'look' })
    await delay(100)
    boot()
    assert.equal((await asked).version, 1)
  })

  it('a peer that is closed before it has booted leaves the request to its next run', async () => {
    const executing = new Set<string>()
    const startRun = (run: string) =>
      start({ objects: { isBusy: () => false, filesOf: () => void executing.add(run) } })
    const asked = askPeer(data, 'Notes', { order: 'look' })
    startRun('closed')
    adoptions.close()
    boot()
    startRun('next')
    boot()
    await asked
    assert.deepEqual([...executing], ['next'])
  })

  it('an unexpected error is logged once and reported as a problem, until a retry succeeds', async () => {
    let failures = 0
    const logged: unknown[] = []
    const reported = () => [...adoptions.problems()].filter(({ cause }) => cause.includes('too many open files'))
    let isBroken = true
    const isBusy = (): boolean => {
      if (!isBroken) return false
      failures += 1
      throw new Error('too many open files')
    }
    start({ objects: { isBusy, filesOf: () => 'files' }, log: { error: (line: unknown) => logged.push(line) } })
    boot()
    const asked = askPeer(data, 'Notes', { order: 'look' })
    await until('the request is retried', () => failures >= 3)
    assert.deepEqual([logged.length, reported().map(({ grade }) => grade)], [1, ['bad']])
    isBroken = false
    assert.equal((await asked).version, 1)
    assert.deepEqual(reported(), [])
  })

  it('the check of a listener on localhost leaves its port free for both IP versions', async () => {
    const port = await freePort()
    const proxies = [{ value: '', place: { host: 'localhost', port }, obstacle: undefined }]
    start({ listeners: { isChanging: false, proxiesOf: () => proxies } })
    boot()
    await askPeer(data, 'Notes', { order: 'check' })
    assert.equal(await isPortTaken(port), false)
  })
})

describe('a trial start while the service is running', () => {
  let data: string
  beforeEach(() => {
    data = mkdtempSync(join(tmpdir(), 'upstart-trial-'))
    for (const path of [copyOf(data, 'Notes'), join(data, 'host'), join(data, 'live')])
      mkdirSync(path, { recursive: true })
  })
  afterEach(() => rmSync(data, { recursive: true, force: true }))

  /** @param file a file that the program keeps open */
  async function tryWith(file: string): Promise<string> {
    const live = join(data, 'live')
    const warm = async () => {
      const mark = markOfProcess(join(data, 'host'), join(data, 'host', 'work-1'))
      const { command, args } = withMark(mark, {
        command: '/bin/sh',
        args: ['-c', 'echo > "$0"; sleep 60 3>> "$0"', file]
      })
      const program = spawn(command, args, { detached: true })
      await until('it has written', () => existsSync(file))
      const kill = async () => void process.kill(-program.pid!, 'SIGKILL')
      return { start: async () => undefined, health: async () => undefined, kill } as unknown as ObjectProcess
    }
    const trial = new TrialStart({ data, name: 'Notes', paths: [live], warm })
    await until('the trial has ended', () => trial.state !== 'running')
    return trial.failure
  }

  it("fails if the program opens the service's data instead of its own copy", async function () {
    if (process.platform !== 'linux') this.skip() // lacks: the proc file system
    assert.equal(await tryWith(join(data, 'elsewhere')), '')
    assert.match(await tryWith(join(data, 'live', 'notes.db')), /live\/notes\.db.*UPSTART_STATE/)
  })
})
