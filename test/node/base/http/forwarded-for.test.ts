/** Tests the form in which a service learns the address of its client (SPEC Y26). */
import assert from 'node:assert/strict'
import { clientAddressOf, overwriteForwardedFor, withForwardedFor } from '../../../../node/base/http/forwarded-for.ts'

describe("a client's address", () => {
  it('has neither the prefix of a mapped address nor a zone', () => {
    const addresses = ['::ffff:192.0.2.1', '192.0.2.1', 'fe80::1%eth0', '::ffff:1:2', undefined]
    assert.deepEqual(
      addresses.map((remoteAddress) => clientAddressOf({ remoteAddress })),
      ['192.0.2.1', '192.0.2.1', 'fe80::1', '::ffff:1:2', undefined]
    )
  })

  it('is removed without a replacement if a direct client uses a Unix socket', () => {
    const head = 'GET / HTTP/1.0\r\nX-Forwarded-For: 192.0.2.1\r\n\r\n'
    assert.equal(overwriteForwardedFor(head, undefined), 'GET / HTTP/1.0\r\n\r\n')
  })

  it('is accepted from another peer only if it is an IP address', () => {
    assert.deepEqual(withForwardedFor([], '::1'), [['X-Forwarded-For', '::1']])
    assert.equal(withForwardedFor([], '::1\r\nHost: x'), undefined)
  })
})
