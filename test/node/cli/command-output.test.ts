/** How the parts of a command's result are put together. */
import assert from 'node:assert/strict'
import { exitCodeOf, failureOf, withNotes, writeFailure } from '../../../node/cli/command-output.ts'
import { Refusal, UsageRefusal } from '../../../src/errors.ts'

describe('the notes of a result', () => {
  it('the JSON has every note of the text, also if several steps add notes', () => {
    const { json, text } = withNotes(withNotes({ json: {}, text: 'done' }, ['first']), ['second'])
    assert.deepEqual([json, text], [{ notes: ['first', 'second'] }, 'done\nnote: first\nnote: second'])
  })

  it('a note that the JSON already has is not repeated', () => {
    assert.deepEqual(withNotes({ json: { notes: ['first'] }, text: 'done' }, ['first']).json, { notes: ['first'] })
  })
})

describe('the error of a command', () => {
  it('names the kind of a usage error, and keeps the name and the exit code that scripts know', () => {
    const error = new UsageRefusal('NoHost', 'no host runs Cart')
    assert.deepEqual(failureOf(error), { name: 'Usage', kind: 'NoHost', message: 'no host runs Cart' })
    assert.equal(exitCodeOf(error), 2)
  })

  it('keeps that kind if a command adds its own words, but not under another name', () => {
    const cause = new UsageRefusal('PeerTooOld', 'web-1 is too old')
    assert.equal(failureOf(new Refusal('Usage', 'the update stopped at web-1', { cause })).kind, 'PeerTooOld')
    assert.equal(failureOf(new Refusal('HostFailed', 'the update stopped at web-1', { cause })).kind, undefined)
  })

  it('is written after the progress line has been cleared', () => {
    const written: string[] = []
    const write = (text: unknown): void => void written.push(String(text))
    writeFailure({ out: write, error: write, progress: write }, false, new Error('it has failed'))
    assert.deepEqual(written, ['', 'upstart: Error: it has failed\n'])
  })
})
