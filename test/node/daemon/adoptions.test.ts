/** SPEC Z3: how a peer answers `upstart adopt`. */
import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { existsSync, mkdirSync, mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { AdoptionRequests, type AdoptionRequestsInit } from '../../../node/daemon/adoptions.ts'
import { TrialStart } from '../../../node/daemon/trial-start.ts'
import { markOfProcess, withMark } from '../../../node/host/process-mark.ts'
import type { ObjectProcess } from '../../../node/host-protocol/host.ts'
import { copyOf, directoryOf } from '../../../node/relocation/adoption/adoption-directory.ts'
import { askPeer } from '../../../node/relocation/adoption/peer-requests.ts'
import { UpgradeLog } from '../../../src/upgrade/log.ts'
import { until } from '../../harness/fleet.ts'

describe('Z3: how a peer answers adoption requests', () => {
  let data: string
  beforeEach(() => {
    data = mkdtempSync(join(tmpdir(), 'upstart-answers-'))
    mkdirSync(directoryOf(data, 'Notes'), { recursive: true })
  })
  afterEach(() => rmSync(data, { recursive: true, force: true }))

  it('a starting peer answers once it has loaded its objects', async () => {
    const objects = new Map<string, object>()
    const core = {
      id: 'a',
      objects,
      adoptions: new Map([['Notes', { step: 'returned' }]]),
      view: { all: () => [] },
      log: new UpgradeLog('fleet')
    }
    const others = {
      listeners: { isChanging: false, proxiesOf: () => [] },
      returning: new Map(),
      loop: {},
      sandbox: { bwrap: null },
      log: { error: assert.fail }
    }
    const hosting = { isBusy: () => false, filesOf: () => 'files' }
    const adoptions = new AdoptionRequests({
      core,
      data,
      objects: hosting,
      ...others
    } as unknown as AdoptionRequestsInit)
    adoptions.start()
    const asked = askPeer(data, 'Notes', { order: 'look' })
    await delay(100)
    objects.set('Notes', { state: { current: { version: 1, attempt: 1 } } })
    adoptions.onSettled()
    assert.equal((await asked).version, 1)
    adoptions.close()
  })
})

describe('Z10: a trial start while the service is running', () => {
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
