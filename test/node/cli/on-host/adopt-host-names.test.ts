import assert from 'node:assert/strict'
import { checkHostNames } from '../../../../node/cli/on-host/adopt-host-names.ts'

const viewOf = (...places: string[]) => ({
  listeners: places.map((place) => ({ value: `Blog=${place}`, obstacle: undefined })),
  hostNames: ['blog.example']
})
const LOOPBACK = viewOf('127.0.0.1:8000')
const answering = (answer: string | undefined) => async () => answer
const never = () => assert.fail('nothing should be asked')

describe('W3 the host names of a service that is adopted', () => {
  it('stop the adoption if the peer would refuse one of them', async () => {
    const checked = checkHostNames(LOOPBACK, {}, answering('blog.example, https://WWW.blog.example/ a.example:443'))
    await assert.rejects(checked, /upstart host set allowed-host\+=www\.blog\.example allowed-host\+=a\.example$/)
    await assert.rejects(checkHostNames(LOOPBACK, {}, answering('*.blog.example')), /is not a host name/)
  })

  it('let it go on if the peer accepts them', async () => {
    for (const answer of ['none', 'Blog.example.', 'localhost 192.0.2.1'])
      assert.deepEqual(await checkHostNames(LOOPBACK, {}, answering(answer)), [])
  })

  it('get a note without a terminal', async () => {
    const old = { addresses: [{ address: '::1', port: 8000 }] }
    assert.match((await checkHostNames(viewOf(), old, answering(undefined))).join(), /allowed-host/)
  })

  it('do not matter to a listener that accepts any name', async () => {
    const old = { addresses: [{ address: '127.0.0.1', port: 8000 }] }
    assert.deepEqual(await checkHostNames(viewOf('0.0.0.0:8000'), old, never), [])
    assert.deepEqual(await checkHostNames(viewOf('unix:/run/blog'), {}, never), [])
  })
})
