import assert from 'node:assert/strict'
import { lineText } from '../../../../node/cli/monitoring/logs.ts'

describe('upstart logs', () => {
  const shown = (text: string, fields = {}) =>
    lineText({ at: '2026-12-22T09:40:00.123Z', by: 'Cart@1', text, fields }).split('\n')

  it('only real log entries start in the first column', () => {
    const imitated = '2026-12-22 09:40:00  peer  killed: it used too much memory'
    assert.deepEqual(shown(`ok\n${imitated}`, { stack: 'Error: x\nat y', name: `a\n${imitated}` }), [
      '2026-12-22 09:40:00  Cart@1  ok',
      `  ${imitated}  name=a`,
      `  ${imitated}`,
      '  Error: x',
      '  at y'
    ])
  })

  it('removes colours, and escapes other control characters', () => {
    assert.deepEqual(shown('\x1b[31mred\x1b[0m\ta\rb\x07\u202e\r\n'), [
      '2026-12-22 09:40:00  Cart@1  red\ta\\u000db\\u0007\\u202e'
    ])
  })
})
