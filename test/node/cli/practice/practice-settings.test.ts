import assert from 'node:assert/strict'
import { resolve } from 'node:path'
import { adaptSettings, refuseManaged } from '../../../../node/cli/practice/practice-settings.ts'
import { RequestedSettings } from '../../../../node/platform/hosts/host-settings.ts'

const adapted = async (position: number, ...texts: string[]) =>
  adaptSettings(await RequestedSettings.parse(texts), position).given

describe('the settings of a practice fleet', () => {
  it('C62: each peer gets its own ports and files, on the loopback interface', async () => {
    const texts = ['proxy=Desk=0.0.0.0:8080', 'gateway=Cart@2=unix:c.sock', 'http=[::1]:7070', 'record-requests=r']
    assert.deepEqual(await adapted(0, ...texts), {
      proxy: ['Desk=127.0.0.1:8080'],
      gateway: [`Cart@2=unix:${resolve('c.sock')}`],
      http: '[::1]:7070',
      recordRequests: resolve('r')
    })
    assert.deepEqual(await adapted(2, ...texts), {
      proxy: ['Desk=127.0.0.1:8280'],
      gateway: [`Cart@2=unix:${resolve('c.sock.3')}`],
      http: '[::1]:7270',
      recordRequests: resolve('r.3')
    })
  })

  it('leaves other values as they are', async () => {
    assert.deepEqual(await adapted(1, 'proxy=', 'http=off', 'gateway=Cart=localhost:0', 'allow=network'), {
      proxy: undefined,
      http: 'off',
      gateway: ['Cart=localhost:0'],
      allow: ['network']
    })
  })

  it('refuses a port that has no room for the further peers, and the settings that connect the peers', async () => {
    await assert.rejects(adapted(1, 'proxy=Desk=0.0.0.0:65500'), { name: 'Usage' })
    const settings = await RequestedSettings.parse(['name=other'])
    assert.throws(() => refuseManaged(settings), { name: 'Usage' })
  })
})
