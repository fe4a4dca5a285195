/**
 * Acts as the user who releases one application. It notes each obstacle in the report, and then gets past it as a user would,
 * so that the later steps of the life are still observed.
 */
import { writeFileSync } from 'node:fs'
import { listGaps } from '../../../node/cli/deploy/rehearsal-verdict.ts'
import { listHalting, listOpenFindings, listRehearsals } from '../../../node/peer/status/report/rehearsal-status.ts'
import { freePort } from '../../harness/free-port.ts'
import { Client, type Write } from './client.ts'
import type { Driver, Obstacle } from './driver.ts'
import type { Fleet } from './fleet.ts'
import { Http } from './http.ts'
import type { Project } from './project.ts'
import type { Remark, Report } from './report.ts'
import { ServiceFile } from './service-file.ts'
import { type Exit, lastLines } from './shell.ts'

export const SERVICE = 'Desk'
/** How long an application may stay down before it counts as dead. */
const PATIENCE_MS = 90_000
/** A workaround, an acceptance, or both in either order. */
const MAX_REMEDIES = 3

/** Picks the lines in which a command says why it has not succeeded. */
export function explain({ output }: Exit): string {
  const causes = output.match(/^(cause|error): .*/gm)
  return causes === null ? lastLines(output, 4) : causes.slice(0, 3).join('\n')
}

export class Operator {
  readonly driver: Driver
  readonly project: Project
  readonly fleet: Fleet
  readonly report: Report
  /** The release that should respond. */
  release = ''
  /** The release that a rollback should restore. */
  previousRelease = ''
  #step = ''
  #file: ServiceFile | undefined
  #client: Client | undefined
  /** The keys of the jobs that earlier steps have cut off. */
  readonly #cutOff = new Set<string>()

  constructor(driver: Driver, project: Project, fleet: Fleet, report: Report) {
    this.driver = driver
    this.project = project
    this.fleet = fleet
    this.report = report
  }

  begin(step: string): void {
    this.#step = step
    if (this.#client !== undefined) this.#client.step = step
    this.project.shell.record(`=== ${step}`)
  }

  note(list: Remark[], text: string): void {
    list.push({ step: this.#step, text })
  }

  /** Generates the service file, and starts a fleet for it. @returns the port of the listener */
  async setUp(): Promise<number> {
    await this.fleet.run('init', '--app', '--one', '--service', SERVICE)
    this.#file = new ServiceFile(this.project.path('upstart-service.yaml'))
    this.driver.complete(this.#file, this.project)
    const port = await freePort()
    await this.fleet.start(['sandbox=bwrap', `proxy=${SERVICE}=127.0.0.1:${port}`])
    await this.#sendSecrets()
    return port
  }

  async #sendSecrets(): Promise<void> {
    const lines = Object.entries(this.project.secrets).map(([name, value]) => `${name}=${value}\n`)
    if (lines.length === 0) return
    const file = this.project.path('../secrets.env')
    writeFileSync(file, lines.join(''), { mode: 0o600 })
    await this.fleet.run('secrets', file)
  }

  async startClient(port: number): Promise<void> {
    const http = new Http(port)
    const session = await this.driver.connect(http)
    this.#client = new Client(session, http, this.driver.pages, (text) => this.project.shell.record(text))
    this.#client.step = this.#step
    this.#client.start()
  }

  writeBy(key: string, write: () => Promise<void>): Promise<void> {
    return this.#client!.writeBy(key, write)
  }

  /** Stops the client, and completes the report. */
  async finish(): Promise<void> {
    await this.#client?.stop()
    this.report.edits = this.#file?.edits ?? []
    this.report.requests = this.#client?.requests ?? []
    this.report.acknowledged = this.#client?.writes.length ?? 0
  }

  /** Commits the project, and deploys it once. */
  attemptDeploy(): Promise<Exit> {
    this.project.commit(this.#step)
    return this.fleet.attempt('deploy', '--for', '15m')
  }

  /** Deploys a release that has no fault. @param mayBeIrreversible whether a halt for a missing rollback is right */
  async deploy(mayBeIrreversible = false): Promise<void> {
    let exit = await this.attemptDeploy()
    for (let remedies = 0; exit.code !== 0; remedies++) {
      const status = await this.fleet.readStatus()
      const halting = listHalting(status, status.head.version)
      const isIrreversible = halting.some(({ result }) => result.isIrreversible === true)
      const isRight = mayBeIrreversible && isIrreversible
      this.note(isRight ? this.report.rightHalts : this.report.wrongHalts, explain(exit))
      if (remedies === MAX_REMEDIES) throw new Error('the release is still halted')
      if (!isRight && this.#workAround('halted')) exit = await this.attemptDeploy()
      else if (listOpenFindings(halting).length === 0) throw new Error('no workaround is left')
      else exit = await this.fleet.attempt('accept', String(status.head.version), '--wait', '--for', '15m')
    }
  }

  /** @returns whether the service file has changed */
  #workAround(obstacle: Obstacle): boolean {
    const before = this.#file!.text
    this.driver.workarounds[obstacle]?.(this.#file!)
    return this.#file!.text !== before
  }

  /** Notes what the rehearsal of the newest release has left out. */
  async reviewRehearsal(): Promise<void> {
    const status = await this.fleet.readStatus()
    const rehearsals = listRehearsals(status, status.head.version)
    for (const gap of rehearsals.flatMap(listGaps)) this.note(this.report.unchecked, gap)
    const hasCompared = rehearsals.some(({ result }) => /^[\d,]+ reads?\b/.test(result.compared ?? ''))
    if (!hasCompared) this.note(this.report.faults, 'no rehearsal has compared responses')
  }

  /** Waits until the expected release serves the client, and revives the application if necessary. */
  async awaitService(): Promise<void> {
    const isServing = () => this.#client!.awaitWrites(this.release, 3, PATIENCE_MS)
    if (await isServing()) return
    const { output } = await this.fleet.attempt('status')
    this.note(this.report.wrongHalts, `"${this.release}" does not serve: ${output.split('\n', 1)[0]}`)
    if (!this.#workAround('dead')) throw new Error('no workaround is left')
    await this.deploy()
    if (!(await isServing())) throw new Error(`"${this.release}" does not serve after the workaround either`)
  }

  /** Reads all acknowledged writes back. @param isGivenUp whether the present step was told to give a write up */
  async audit(isGivenUp: (write: Write) => boolean = () => false): Promise<void> {
    const { lost, givenUp } = this.report
    const known = new Set([...lost, ...givenUp])
    for (const write of await this.#client!.findMissing()) {
      if (known.has(write)) continue
      if (isGivenUp(write)) givenUp.push(write)
      else lost.push(write)
    }
  }

  /** Checks that the job of each kept write finishes. @param isKilling whether the present step may cut jobs off, which the queue then retries */
  async auditJobs(isKilling: boolean): Promise<void> {
    const { lost, givenUp, faults } = this.report
    const kept = this.#client!.writes.filter((write) => !lost.includes(write) && !givenUp.includes(write))
    const { undone, cutOff } = await this.#client!.awaitJobs(kept, PATIENCE_MS)
    const fresh = cutOff.filter((key) => !this.#cutOff.has(key))
    for (const key of fresh) this.#cutOff.add(key)
    this.project.shell.record(
      `${kept.length - undone.length} jobs have finished, and this step has cut off ${fresh.length}`
    )
    if (undone.length > 0) this.note(faults, `${undone.length} jobs have not finished, such as ${undone[0]}`)
    if (fresh.length > 0 && !isKilling) this.note(faults, `${fresh.length} jobs were cut off, such as ${fresh[0]}`)
  }
}
