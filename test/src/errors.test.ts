import assert from 'node:assert/strict'
import { CallError, decodeError, encodeError, Refusal, receivedRefusal } from '../../src/errors.ts'

describe('errors of calls', () => {
  const passed = (error: CallError): CallError => decodeError(encodeError(error, 100), 100) as CallError

  it('N9: the outcome is a field, whatever the wording and the length of the message', () => {
    for (const message of ['too late', 'the second part was not sent', `${'long '.repeat(50)}; not executed`]) {
      assert.equal(passed(new CallError('Cancelled', message)).executed, 'maybe', message)
      assert.equal(passed(new CallError('Cancelled', message, { executed: 'no' })).executed, 'no', message)
    }
  })

  it('N14: the kind of a crash is a field', () => {
    for (const crash of ['out-of-memory', 'other', undefined] as const) {
      const error = new CallError('OutcomeUnknown', "the object's process ended during the call", { crash })
      assert.equal(passed(error).crash, crash)
    }
  })

  it('N9: some names imply that the call was not executed', () => {
    assert.equal(passed(new CallError('Unavailable', 'the disk is full')).executed, 'no')
  })
})

describe('refusals', () => {
  it('have problem and fix as fields', () => {
    const local = new Refusal('Usage', 'a; b', { fix: 'c; d' })
    assert.deepEqual([local.problem, local.fix, local.message], ['a; b', 'c; d', 'a; b; c; d'])
  })

  it('of another process are split at the first semicolon', () => {
    const received = receivedRefusal('Usage', 'the port is taken; give another; or none')
    assert.deepEqual([received.problem, received.fix], ['the port is taken', 'give another; or none'])
  })

  it('are made from a message alone, as released programs do', () => {
    const cause = new Error('below')
    const made = new Refusal('Usage', 'it is taken; give another', { cause })
    assert.deepEqual([made.code, made.message, made.cause], ['Usage', 'it is taken; give another', cause])
  })
})

describe('the codec of errors', () => {
  const passed = (thrown: unknown, maxLength?: number): Error =>
    decodeError(structuredClone(encodeError(thrown, maxLength)))

  it('keeps a call error with its hints', () => {
    const sent = new CallError('Misplaced', 'elsewhere', { retryAfterMs: 20, serves: [2, 3] })
    assert.deepEqual(passed(sent), sent)
  })

  it('keeps a refusal with its fix', () => {
    const sent = new Refusal('Locked', 'it is in use', { fix: 'stop the other' })
    assert.deepEqual(passed(sent), sent)
  })

  it('keeps name and message of other errors', () => {
    assert.equal(String(passed(new RangeError('too far'))), 'RangeError: too far')
    assert.equal(String(passed(404)), 'Error: 404')
  })

  it('makes no call error of a name that it does not know', () => {
    assert.equal(decodeError({ family: 'call', name: 'Invented', message: '' }) instanceof CallError, false)
  })

  it('bounds texts in both directions', () => {
    assert.equal(passed(new Error('abcdef'), 3).message, 'abc')
    const { name, message } = decodeError({ name: 'n'.repeat(100), message: 'abcdef' }, 3)
    assert.deepEqual([name.length, message], [64, 'abc'])
  })

  it('drops hints that make no sense', () => {
    for (const hints of [{ retryAfterMs: -1 }, { retryAfterMs: '5' }, { serves: [1] }, { serves: [1, 0.5] }]) {
      const { retryAfterMs, serves } = decodeError({ family: 'call', name: 'Unavailable', ...hints }) as CallError
      assert.deepEqual([retryAfterMs, serves], [undefined, undefined])
    }
  })
})
