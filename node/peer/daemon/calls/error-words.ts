/**
 * Hides visitors' data in the error of an application before that error leaves the host (SPEC S63). As in the name of a route, a word
 * is shown if it occurs in the signed code. Runtimes and databases are not part of that code, so the words of their errors are listed.
 */
import { constants } from 'node:os'
import { findUnknown, wordsIn } from './public-words.ts'
import { FAILED_PAUSE_MS, PAUSE_FACTOR } from './route-words.ts'

const USUAL_WORDS = new Set(
  `aborted access address after allowed already ambiguous an and answer any are argument arguments array assign assignment at attempt
  attribute authentication available bad base be because been before between bool boolean bound bounds broken buffer busy by bytes call
  callable called can cannot certificate character check class client clients closed code column columns command concatenate conflict
  connect connection connections constant constraint constructor conversion convert could create data database deadlock decode defined
  denied depth dereference descriptor detail detected dict did directory disk divide divided division does doesn driver duplicate during
  empty encode encoding end ended entry error errno errors exceeded exception exhausted exist exists expected expired failed failure false
  fatal fetch few field file files find float for foreign format found from full function get getaddrinfo given got handshake hang has
  hash have headers heap host http illegal import in incorrect index indices initialization input insert instance int integer integrity
  internal into invalid io is it item iterable json key keyword known large length level limit line list literal load local lock locked
  long lookup lost malformed many map match maximum member memory method mismatch missing module must name named nan nil no none not null
  number object of offset on only open operand operation operator or out overflow panic parameter parse password peer permission permitted
  php pipe pointer pool port position positional post primary properties property query range read reading readonly received record
  recursion reference referenced refused relation remote render request require required reset resolve resource response row rows runtime
  schema select sent server service set setting size slice socket space sql sqlstate ssl stack statement status str stream string
  subscriptable such supported syntax table takes template terminated the this time timed timeout to token too transaction true tuple type
  unable unavailable uncaught undefined unexpected unexpectedly unhandled uninitialized unique unknown unreachable unsupported up update
  upstream url use user utf valid validation value values variable violates violation warning was when while with without write wrong
  zero enotfound nilclass nonetype ${Object.keys(constants.errno).join(' ').toLowerCase()}`.split(/\s+/)
)

/** An email address or an IP address is one part, so that none of its pieces shows. */
const PART =
  /\[secret[^\]]*\]|127\.0\.0\.1(?::\d+)?|[\p{L}\p{N}_.+%-]+@[\p{L}\p{N}.-]+|\d+(?:[.-]\d+)+|[\p{L}\p{N}]+(?:[_-]+[\p{L}\p{N}]+)*/gu
/** What no visitor chooses: a masked secret, the host's own address, a digit, an HTTP status, and the name or code of an error. */
const TECHNICAL =
  /^(?:\[secret.*|127\.0\.0\.1(?::\d+)?|[a-z\d]|[1-5]\d\d|[A-Z][A-Za-z]*(?:Error|Exception)|(?:ERR|ER|SQLITE)_[A-Z_]+)$/
/** Only the start of an error is published. */
const MAX_LENGTH = 400
const MAX_WORDS = 2_000

/** Any code contains many numbers, so their presence proves nothing. */
const mayBeCode = (part: string): boolean => /\p{L}/u.test(part) && !part.includes('@')

/** Remembers which words occur in the code of one version. Only one search runs at a time. */
export class ErrorWords {
  readonly #directory: string
  readonly #onError: (error: unknown) => void
  readonly #isInCode = new Map<string, boolean>()
  /** It is infinite during a search. */
  #pausedUntil = 0

  constructor(directory: string, onError: (error: unknown) => void) {
    this.#directory = directory
    this.#onError = onError
  }

  /** A word that has not been looked up yet is hidden, and the search for it begins. */
  show(error: string): string {
    const unchecked = new Set<string>()
    const shown = error.slice(0, MAX_LENGTH).replaceAll(PART, (part) => {
      if (TECHNICAL.test(part)) return part
      if (!mayBeCode(part)) return '*'
      const words = wordsIn(part).filter((word) => !USUAL_WORDS.has(word))
      for (const word of words) if (!this.#isInCode.has(word)) unchecked.add(word)
      return words.every((word) => this.#isInCode.get(word)) ? part : '*'
    })
    if (unchecked.size > 0 && performance.now() >= this.#pausedUntil) void this.#lookUp(unchecked)
    return shown
  }

  async #lookUp(words: ReadonlySet<string>): Promise<void> {
    const startedAt = performance.now()
    this.#pausedUntil = Number.POSITIVE_INFINITY
    try {
      const unknown = await findUnknown(words, [this.#directory])
      // Visitors choose the hidden words, so those must not displace the others.
      if (this.#isInCode.size > MAX_WORDS)
        for (const [word, isInCode] of this.#isInCode) if (!isInCode) this.#isInCode.delete(word)
      for (const word of words) this.#isInCode.set(word, !unknown.has(word))
      this.#pausedUntil = performance.now() + PAUSE_FACTOR * (performance.now() - startedAt)
    } catch (error) {
      this.#onError(error)
      this.#pausedUntil = performance.now() + FAILED_PAUSE_MS
    }
  }
}
