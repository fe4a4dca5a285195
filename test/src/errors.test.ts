import assert from 'node:assert/strict'
import { CallError, type CallErrorName, decodeError, encodeError, Refusal, receivedRefusal } from '../../src/errors.ts'

/** Returns `executed` as the caller sees it, whether the error comes from this process or from another peer. */
function executedOf(name: CallErrorName, message: string): string {
  const error = new CallError(name, message)
  const received = decodeError(encodeError(error)) as CallError
  assert.equal(received.executed, error.executed)
  return error.executed
}

describe('errors of calls', () => {
  it('N9: a time-out says whether the call was executed', () => {
    for (const waited of [
      'no time was left for the call; it was not executed',
      'its time was over before it was executed',
      'the time of the running call is over; it was not sent',
      'the call timed out before it was executed',
      'the enclosing call has timed out, so this call was not sent',
      'Kv.get@1: 5s were over; not executed'
    ])
      assert.equal(executedOf('DeadlineExceeded', waited), 'no', waited)
    for (const sent of [
      'no result within 5s; it is still running',
      'no answer within 5s; it may have been executed',
      'no answer within 5s; an earlier attempt: it starts; it may have been executed'
    ])
      assert.equal(executedOf('DeadlineExceeded', sent), 'maybe', sent)
  })

  it('N9: a stated outcome reaches the caller, whatever the wording and the length of the message', () => {
    for (const executed of ['no', 'maybe'] as const)
      for (const message of ['too late', 'the second part was not sent', `${'long '.repeat(50)}; not executed`]) {
        const sent = encodeError(new CallError('Cancelled', message, { executed }), 100)
        assert.ok(sent.message.length <= 100)
        assert.equal((decodeError(sent, 100) as CallError).executed, executed, message)
      }
  })

  it('J3: a crash is read from the messages that every release sends', () => {
    const crashOf = (message: string) =>
      (decodeError({ family: 'call', name: 'OutcomeUnknown', message }) as CallError).crash
    const crashed = "the object's process ended during the call"
    assert.equal(crashOf(`${crashed}: it exited with code 1`), 'other')
    assert.equal(crashOf(`Shop@1.buy: ${crashed}: it used 600 MiB of memory; 512 are allowed`), 'out-of-memory')
    assert.equal(crashOf('the connection ended before the answer'), undefined)
  })

  it('N9: other errors say it by their name', () => {
    const nested = 'Shop@1.buy: Unavailable: Seats does not serve now; not executed'
    assert.equal(executedOf('ApplicationError', nested), 'maybe')
    assert.equal(executedOf('OutcomeUnknown', nested), 'maybe')
    assert.equal(executedOf('Unavailable', 'the disk is full'), 'no')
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
