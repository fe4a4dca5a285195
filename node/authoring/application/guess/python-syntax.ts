/** Splits Python source code into statements, whose brackets are nested. */

export type Token =
  | { kind: 'word' | 'sign'; text: string }
  | { kind: 'string'; text: string; isFormatted: boolean }
  /** `text` is the opening bracket. */
  | { kind: 'group'; text: string; tokens: Token[] }

export interface Statement {
  /** Whether the statement is inside a block, so that it may not run. */
  isIndented: boolean
  tokens: Token[]
}

const STRING = String.raw`(?<prefix>[rRbBuUfF]{0,2})(?<quote>"""|'''|"|')(?<body>(?:\\.|[^\\])*?)\k<quote>`
const TOKEN = new RegExp(String.raw`(?<blank>[ \t]+|\\\n|#[^\n]*)|${STRING}|(?<word>\w+)|[=!<>+|-]=|.`, 'gs')
const MAX_DEPTH = 50

export function parsePython(source: string): Statement[] {
  const statements: Statement[] = []
  let open: Token[][] = []
  for (const { 0: text, index, groups } of source.matchAll(TOKEN)) {
    const { blank, prefix = '', body, word } = groups!
    if (text === '\n' && open.length === 1) open = []
    if (blank !== undefined || text === '\n') continue
    if (open.length === 0) {
      open = [[]]
      statements.push({ isIndented: index > 0 && source[index - 1] !== '\n', tokens: open[0]! })
    }
    const tokens = open.at(-1)!
    if (body !== undefined) tokens.push({ kind: 'string', text: body, isFormatted: /f/i.test(prefix) })
    else if (')]}'.includes(text) && open.length > 1) open.pop()
    else if ('([{'.includes(text) && open.length < MAX_DEPTH) {
      open.push([])
      tokens.push({ kind: 'group', text, tokens: open.at(-1)! })
    } else tokens.push({ kind: word === undefined ? 'sign' : 'word', text })
  }
  return statements
}

/** Whether a token is the given word or sign, or a group with that bracket. */
export const isToken = (token: Token | undefined, text: string): boolean =>
  token?.kind !== 'string' && token?.text === text

/** Splits tokens at a separator, and leaves out the empty parts. */
export function splitAt(tokens: readonly Token[], separator: string): Token[][] {
  const parts: Token[][] = [[]]
  for (const token of tokens) {
    if (isToken(token, separator)) parts.push([])
    else parts.at(-1)!.push(token)
  }
  return parts.filter((part) => part.length > 0)
}

export const textOf = (tokens: readonly Token[]): string => tokens.map(({ text }) => text).join('')
