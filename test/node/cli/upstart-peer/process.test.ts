import assert from 'node:assert/strict'
import { EventEmitter } from 'node:events'
import { StreamCloseEvent } from '@libp2p/interface'
import { startupErrorOf, tolerateStreamRejections } from '../../../../node/cli/upstart-peer/process.ts'
import { Refusal } from '../../../../src/errors.ts'

describe('daemon: unhandled rejections', () => {
  it('an unhandled end of a stream is logged, and any other unhandled rejection stops the process', () => {
    const rejections = new EventEmitter()
    const told: string[] = []
    tolerateStreamRejections(rejections, (event) => told.push(event))
    rejections.emit('unhandledRejection', new StreamCloseEvent())
    assert.deepEqual(told, ['close'])
    assert.throws(() => rejections.emit('unhandledRejection', new Error('a defect')), /a defect/)
  })
})

describe('daemon: startup errors', () => {
  it('the advice for a read-only file system is to remount it, not to change permissions', () => {
    const failure = (code: string) => Object.assign(new Error(`${code}: no, open 'd/owner'`), { code })
    const { text } = startupErrorOf(failure('EROFS'), 'host')
    assert.match(text, /^upstart-peer: EROFS: no, open 'd\/owner'; remount the file system read-write\. [^\n]*\n$/)
    assert.doesNotMatch(text, /chown/)
    assert.match(startupErrorOf(failure('EACCES'), 'host').text, /^upstart-peer: EACCES: no, .*chown -R\)\n$/)
  })

  it('only a configuration error makes a failed start permanent', () => {
    const wrong = new Refusal('Usage', 'wrong')
    assert.equal(startupErrorOf(wrong, 'configuration').code, 2)
    assert.equal(startupErrorOf(wrong, 'host').code, 1)
    assert.equal(startupErrorOf(new Refusal('NotJoined', 'too late'), 'host').code, 3)
  })
})
