import assert from 'node:assert/strict'
import { OutputTail } from '../../../../node/platform/servers/sandbox/output-tail.ts'

describe('the excerpt of the output of a server (SPEC X2)', () => {
  const numbered = (count: number, text = 'usage'): string[] =>
    Array.from({ length: count }, (_, at) => `${text} ${at + 1}`)
  /** Each list of lines is printed a minute after the previous list. */
  function quote(...bursts: string[][]): string {
    const tail = new OutputTail()
    for (const [minute, lines] of bursts.entries()) for (const line of lines) tail.add(line, minute * 60_000)
    return tail.after('it exited')
  }

  it('has the first lines of a usage text too', () => {
    assert.equal(
      quote(['unknown option', ...numbered(9)]),
      'it exited: unknown option | usage 1 | … | usage 7 | usage 8 | usage 9'
    )
  })

  it('has each line of a short output once', () => {
    assert.equal(quote([]), 'it exited')
    for (const count of [1, 3, 4, 5]) assert.equal(quote(numbered(count)), `it exited: ${numbered(count).join(' | ')}`)
  })

  it('starts at the last burst of a long-running server, unless that burst is an ordinary log', () => {
    assert.match(
      quote(numbered(20, 'banner'), ['panic: nil map', ...numbered(30, 'frame')]),
      /^it exited: panic: nil map \|/
    )
    assert.equal(quote(numbered(1000, 'GET')), 'it exited: GET 998 | GET 999 | GET 1000')
  })

  it('keeps both ends of long lines within the limit of a record', () => {
    const quoted = quote(numbered(9).map((line) => `${line} ${'x'.repeat(300)} end`))
    assert.match(quoted, /^it exited: usage 1 x+… \| … \| …x+ end$/)
    assert.equal(quoted.length, 'it exited: '.length + 220)
  })
})
