/** The toy server as a real process. It follows the rules in sim/toy, and sends what happens to it to the tester's journal. */
import { appendFileSync, openSync, readFileSync } from 'node:fs'
import { createServer } from 'node:http'
import { Socket } from 'node:net'
import {
  acceptsWrites,
  findExit,
  isServing,
  runHook,
  type Situation,
  savingMs,
  type ToyProcess
} from '../../../../sim/toy/rules.ts'
import { describeHook } from '../../../../sim/toy/stop-judge.ts'
import type { HookName } from '../../../../src/upgrade/server-recipe.ts'
import type { Code } from '../episode.ts'
import { listWrongHooks, type Sighting, ToyFiles, type ToySettings } from './toy-files.ts'

const LOOK_MS = 200

const files = new ToyFiles(process.env['TOY_DIRECTORY']!)
const build = Number(process.env['TOY_BUILD'])
const readSettings = (): ToySettings => files.read('settings')
const readCode = (of: number): Code => files.read(`${of}.code`)
const index = readSettings().members.findIndex(({ peer }) => peer === process.env['UPSTART_PEER'])
const { name, port, last } = readSettings().members[index]!
const mustReplay = last !== undefined && !(last.isClean && last.build === build)
const own: ToyProcess = { startedAtMs: Date.now(), defect: readCode(build).defect, mustReplay }
const journal = new Socket().setNoDelay()
/** Like a database, the server keeps its file open, and so does not notice if the file is deleted. */
const writes = openSync('writes', 'a')
let wasServing = false
let lastHookSighting: Sighting['what'] | undefined

const record = (what: Sighting['what'], more: Pick<Sighting, 'note' | 'start'> = {}): void =>
  void journal.write(`${JSON.stringify({ atMs: Date.now(), member: name, what, ...more })}\n`)

function describeSituation(): Situation {
  const { quirks, members, hasStoppedEntirely } = readSettings()
  const published = members[index]!.process
  own.isHung = published?.startedAtMs === own.startedAtMs && published.isHung
  const cluster = members.filter((one) => one.isListed).map((one) => (one.name === name ? own : one.process))
  return { quirks, process: own, cluster, hasStoppedEntirely, nowMs: Date.now() }
}

/** Every response is preceded by this, so nobody learns that the member serves before the journal says so. */
function look(): Situation {
  const situation = describeSituation()
  if (isServing(situation) !== wasServing) record(wasServing ? 'not-serving' : 'serving')
  wasServing = isServing(situation)
  return situation
}

/** @param of the build whose recipe has the hook, which may be newer than this process */
function respondToHook(hook: HookName, of: number, situation: Situation): string {
  const wrong = listWrongHooks(readCode(of), readSettings().members[index]!.wrongHooks)
  const result = runHook(hook, index, wrong, situation)
  const { outcome, effect } = result
  const sighting = describeHook(hook, result)
  // The `ready` hook succeeds many times a second.
  if (sighting !== undefined && (sighting !== 'ready' || lastHookSighting !== 'ready')) record(sighting)
  lastHookSighting = sighting ?? lastHookSighting
  if (effect === 'drain') record('drain', { note: `beforeStop of build ${of} ${outcome}` })
  if (effect !== undefined) setDrain(effect === 'drain' ? situation.nowMs : undefined)
  return outcome
}

function setDrain(sinceMs: number | undefined): void {
  own.drainedAtMs = sinceMs
  look()
}

/** Returns undefined if the member cannot serve the request. */
function respond([route, argument, of]: string[]): unknown {
  const situation = look()
  if (route === 'hook') return respondToHook(argument as HookName, Number(of), situation)
  if (route === 'undrain') setDrain(undefined)
  if (!isServing(situation)) return undefined
  if (route === 'build') return build
  if (route === 'list') return readFileSync(`/proc/self/fd/${writes}`, 'utf8').split('\n')
  if (route !== 'put' || !acceptsWrites(situation)) return undefined
  appendFileSync(writes, `${argument}\n`)
  return null
}

function serve(): void {
  process.on('SIGTERM', () => {
    if (own.isStopping) return
    look()
    record('stop')
    own.isStopping = true
    look()
    setTimeout(() => process.exit(0), savingMs(own.defect))
  })
  // The tester cannot signal a process in a sandbox, so it closes the connection instead.
  journal.on('close', () => process.kill(process.pid, 'SIGKILL'))
  own.startedAtMs = Date.now()
  record('started', {
    note: `build ${build}${mustReplay ? ', after a crash or another build' : ''}`,
    start: { build, state: own }
  })
  const exit = findExit(readSettings().quirks, own)
  if (exit !== undefined) setTimeout(() => process.exit(exit.code), exit.atMs - own.startedAtMs)
  setInterval(look, LOOK_MS)
  createServer((request, response) => {
    const value = respond(request.url!.split('/').slice(1))
    response.writeHead(value === undefined ? 503 : 200).end(JSON.stringify(value))
  }).listen(port, '127.0.0.1')
}

journal.connect(readSettings().journalPort, '127.0.0.1').once('data', serve)
