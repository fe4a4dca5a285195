/** Tests the form in which a service learns the address of its client (SPEC Y26). */
import assert from 'node:assert/strict'
import {
  appendForwardedFor,
  clientAddressOf,
  overwriteForwardedFor,
  withForwardedFor
} from '../../../../node/base/http/forwarded-for.ts'

describe("a client's address", () => {
  it('has neither the prefix of a mapped address nor a zone', () => {
    const addresses = ['::ffff:192.0.2.1', '192.0.2.1', 'fe80::1%eth0', '::ffff:1:2', undefined]
    assert.deepEqual(
      addresses.map((remoteAddress) => clientAddressOf({ remoteAddress })),
      ['192.0.2.1', '192.0.2.1', 'fe80::1', '::ffff:1:2', undefined]
    )
  })

  const head = (...lines: string[]): string => ['GET / HTTP/1.1', 'Host: shop', ...lines, '', ''].join('\r\n')

  it('ends every list that another host has sent, and replaces every other claim', () => {
    const pass = (...lines: string[]): string => appendForwardedFor(head(...lines), '192.0.2.7')
    assert.equal(pass('Accept: */*'), head('Accept: */*'))
    assert.equal(
      pass('x-forwarded-for: 10.0.0.1', 'Accept: */*', 'X-Forwarded-For: 10.0.0.2', 'X-Forwarded-For:'),
      head('Accept: */*', 'X-Forwarded-For: 10.0.0.1, 10.0.0.2, 192.0.2.7')
    )
    for (const name of ['X-Real-IP', 'X_Real_IP', 'Client-IP', 'X_Forwarded_For', 'X.Real.IP'])
      assert.equal(pass(`${name}: 10.0.0.1`), head('X-Forwarded-For: 192.0.2.7'), name)
    assert.equal(pass('Forwarded: for=10.0.0.1;by="'), head('X-Forwarded-For: 192.0.2.7'))
    assert.equal(
      appendForwardedFor(head('Forwarded: for="10.0.0.1";proto=https'), '2001:db8::7'),
      head('Forwarded: for="10.0.0.1";proto=https, for="[2001:db8::7]"', 'X-Forwarded-For: 2001:db8::7')
    )
  })

  it('is taken from a reverse proxy on loopback or on a Unix socket', () => {
    const proxied = head('X-Forwarded-For: 10.0.0.1', 'X-Real-IP: 10.0.0.1')
    for (const address of ['127.0.0.1', '127.8.0.2', '::1', undefined])
      assert.equal(appendForwardedFor(proxied, address), proxied)
  })

  it('is the only one that a service gets from a direct client, however a claim is spelled', () => {
    const names = `X-Forwarded-For Forwarded X-Forwarded Forwarded-For X-Original-Forwarded-For X-Real-IP Client-IP X-Client-IP
      True-Client-IP X-Cluster-Client-IP Fastly-Client-IP Fly-Client-IP WL-Proxy-Client-IP CF-Connecting-IP CF-Connecting-IPv6
      DO-Connecting-IP Cf-Pseudo-IPv4 X-AppEngine-User-IP X-Azure-ClientIP X-Envoy-External-Address CloudFront-Viewer-Address Via`
    for (const name of names.split(/\s+/))
      for (const spelled of [name, name.replace('-', '_'), name.replaceAll('-', '_'), name.replaceAll('-', '.')]) {
        const passed = overwriteForwardedFor(head(`${spelled}: 10.0.0.1`, `${spelled}:10.0.0.2`), '192.0.2.7')
        assert.equal(passed, head('X-Forwarded-For: 192.0.2.7'), spelled)
      }
    const others = ['X-Forwarded-Proto: https', 'X-Client-Id: 1', 'X-Trivia: 1', 'X-Note: client-ip: 1']
    assert.equal(overwriteForwardedFor(head(...others), undefined), head(...others))
  })

  it('stays in the header of a CDN unless clients reach the listener directly', () => {
    const proxied = head('CF-Connecting-IP: 10.0.0.1')
    assert.equal(appendForwardedFor(proxied, '192.0.2.7'), proxied)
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
