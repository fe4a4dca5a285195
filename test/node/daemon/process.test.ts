import assert from 'node:assert/strict'
import { EventEmitter } from 'node:events'
import { StreamCloseEvent } from '@libp2p/interface'
import { startupErrorOf, tolerateStreamRejections } from '../../../node/daemon/process.ts'
import { Refusal } from '../../../src/errors.ts'

describe('daemon: strays', () => {
  it('N6 the end of a stream that nobody waits for is told, any other rejection ends the process', () => {
    const rejections = new EventEmitter()
    const told: string[] = []
    tolerateStreamRejections(rejections, (event) => told.push(event))
    rejections.emit('unhandledRejection', new StreamCloseEvent())
    assert.deepEqual(told, ['close'])
    assert.throws(() => rejections.emit('unhandledRejection', new Error('a defect')), /a defect/)
  })
})

describe('daemon: why it does not start', () => {
  it('C1: a file system that is read-only is not mended by other rights', () => {
    const failure = (code: string) => Object.assign(new Error(`${code}: no, open 'd/owner'`), { code })
    const { text } = startupErrorOf(failure('EROFS'), 'host')
    assert.match(text, /^upstart-peer: EROFS: no, open 'd\/owner'; remount the file system read-write\. [^\n]*\n$/)
    assert.doesNotMatch(text, /chown/)
    assert.match(startupErrorOf(failure('EACCES'), 'host').text, /^upstart-peer: EACCES: no, .*chown -R\)\n$/)
  })

  it('J13: only a wrong configuration ends a start for good', () => {
    const wrong = new Refusal('Usage', 'wrong')
    assert.equal(startupErrorOf(wrong, 'configuration').code, 2)
    assert.equal(startupErrorOf(wrong, 'host').code, 1)
    assert.equal(startupErrorOf(new Refusal('NotJoined', 'too late'), 'host').code, 3)
  })
})
