import assert from 'node:assert/strict'
import { Refusal } from '../../src/errors.ts'
import { shortenAtWord } from '../../src/format.ts'
import { advise, formatCommand, ITS_HOST, option, step, upstart } from '../../src/remedy.ts'

describe('remedies', () => {
  it('a value is exactly one argument, and is quoted for a shell', () => {
    const command = upstart`init ${"ann's shop; $&"} ${[]} ${['--again', 2]} --set=${'a b'} --sign KEY --class ${'KV'}`
    assert.deepEqual(command.argv.slice(2, 6), ["ann's shop; $&", '--again', '2', '--set=a b'])
    assert.deepEqual(command.blanks, ['KEY'])
    assert.equal(
      formatCommand(command),
      `upstart init 'ann'\\''s shop; $&' --again 2 '--set=a b' --sign KEY --class KV`
    )
  })

  it('the fix of a refusal is rendered from its remedy', () => {
    const remedy = [
      option('retry', 'if the disk is full', step('free some space', null, ITS_HOST), step('retry', upstart`retry 2`)),
      ...advise('proceed', '', upstart`approve 2`)
    ]
    const refusal = new Refusal('Usage', 'it failed', { fix: remedy })
    assert.equal(
      refusal.fix,
      'if the disk is full, on its host, free some space; then retry: upstart retry 2; upstart approve 2'
    )
    assert.deepEqual([refusal.problem, refusal.remedy], ['it failed', remedy])
  })
})

describe('shortened reasons', () => {
  it('end after a whole word, and never exceed their limit', () => {
    const text = 'rows went missing after the upgrade'
    assert.equal(shortenAtWord(text, 14), 'rows went…')
    assert.equal(shortenAtWord(text, text.length), text)
    for (const long of [text, `see ${'😀'.repeat(40)}`])
      for (let most = 0; most < long.length; most++) {
        const short = shortenAtWord(long, most)
        assert.ok(short.length <= most && short.isWellFormed(), short)
      }
  })
})
