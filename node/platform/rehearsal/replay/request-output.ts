/**
 * Finds the request with which a version began to fail, and the error that the version printed for it. Later failures often only
 * follow from that one. The result is only shown to people, so a wrong guess decides nothing.
 */
import { excerptError, hasError } from '../../../base/os/cause-lines.ts'
import { routeOf, type Sample } from '../../../peer/daemon/sampling/samples.ts'
import type { Moment } from '../findings.ts'
import type { FirstFailure } from '../report.ts'
import type { Judgement, Phase } from './evidence.ts'
import type { Round } from './player.ts'

const MAX_LINES_PER_REQUEST = 300
const MAX_LINES = 20_000
const LATE_REQUESTS = 2

export interface SentRequest {
  after: Moment
  phase: Phase
  sample: Sample
  round: Round
}

/** A request, with the lines that arrived until the next request was sent. */
type Printed = SentRequest & { lines: string[] }

/** Times and ids differ in every run. */
const withoutNumbers = (line: string): string => line.replaceAll(/[\da-f]{4,}|\d+/g, '')

/** Keeps the output of each replayed request. An error that the old version prints too explains nothing, and is left out. */
export class RequestOutput {
  readonly #ofOldVersion = new Set<string>()
  readonly #requests: Printed[] = []
  #lineCount = 0

  readonly addOldLine = (line: string): void => {
    if (this.#ofOldVersion.size < MAX_LINES) this.#ofOldVersion.add(withoutNumbers(line))
  }

  /** Returns the function that receives the output of a request. */
  begin(request: SentRequest): (line: string) => void {
    const lines: string[] = []
    this.#requests.push({ ...request, lines })
    return (line) => {
      if (lines.length === MAX_LINES_PER_REQUEST || this.#lineCount === MAX_LINES) return
      if (this.#ofOldVersion.has(withoutNumbers(line)) && hasError([line])) return
      lines.push(line)
      this.#lineCount += 1
    }
  }

  /** @param storesOtherValues whether the same writes have stored other values in the new version */
  findFirstFailure(responses: Judgement['responses'], storesOtherValues: boolean): FirstFailure | undefined {
    const [failed] = this.#select(responses.filter(({ finding }) => finding.halts && finding.kind === 'fails'))
    // A write may fail behind the status of a success, or after its response.
    const writes = this.#requests.filter(
      ({ after, phase }) => storesOtherValues && after === 'upgrade' && phase === 'writes'
    )
    const broken = writes.find(({ lines }) => hasError(lines))
    const differing = this.#select(responses).find((one) => writes.includes(one))
    const first = this.#requests.find((one) => one === failed || one === broken) ?? differing
    if (first === undefined) return undefined
    const { after, sample, round } = first
    const { status } = round.get(sample)!
    return { after, request: routeOf(sample), status, isRefused: first === failed, output: this.#findError(first) }
  }

  /** Returns the requests that show these findings, in the order in which they were sent. */
  #select(responses: Judgement['responses']): Printed[] {
    return this.#requests.filter(({ after, phase, sample }) =>
      responses.some((one) => one.finding.after === after && one.phase === phase && one.samples.includes(sample))
    )
  }

  /** Output takes another way than the response, so it may arrive during the next requests. */
  #findError(request: Printed): string[] {
    const at = this.#requests.indexOf(request)
    const later = this.#requests.slice(at, at + 1 + LATE_REQUESTS).filter(({ after }) => after === request.after)
    return excerptError(later.find(({ lines }) => hasError(lines))?.lines ?? [])
  }
}
