import assert from 'node:assert/strict'
import { type Configuration, configurationSchema } from '../../../../node/peer/config/settings.ts'
import { editConfiguration, needsRestart, RequestedSettings } from '../../../../node/platform/hosts/host-settings.ts'

const PRESENT: Configuration = configurationSchema.parse({
  data: '/var/lib/upstart-peer/data',
  root: '/etc/upstart-peer/root.json',
  labels: { zone: 'a' },
  allow: ['network'],
  proxy: ['Web@1=0.0.0.0:80']
})

const changesOf = async (...texts: string[]) => (await RequestedSettings.parse(texts)).changesFor('shop-1', PRESENT)

describe('the --set option of the host commands', () => {
  it('a switch is accepted in each form', async () => {
    for (const [text, relay] of Object.entries({
      'relay=false': false,
      'no-relay': false,
      'relay=true': true,
      relay: true
    }))
      assert.deepEqual(await changesOf(text), { relay })
  })

  it('= replaces a list, += adds to it, and an empty value restores the default', async () => {
    assert.deepEqual(await changesOf('allow=/a', 'allow=/b'), { allow: ['/a', '/b'] })
    assert.deepEqual(await changesOf('allow+=/a', 'allow+=network'), { allow: ['network', '/a'] })
    assert.deepEqual(await changesOf('label+=rack=7'), { labels: { zone: 'a', rack: '7' } })
    assert.deepEqual(await changesOf('proxy='), { proxy: undefined })
  })

  it('a setting that cannot work is refused', async () => {
    const wrong = ['data=/large', 'data=', 'root=/r', 'ticket=/t', 'config=/c', 'peer-id', 'relay=no', 'no-relay=true']
    for (const text of [...wrong, 'http', 'http+=off', 'drain=soon', 'gateway+=Cart@1=0.0.0.0:80'])
      await assert.rejects(changesOf(text), { name: 'Usage' }, text)
    const { relay: _, ...earlier } = PRESENT
    const settings = await RequestedSettings.parse(['relay'])
    assert.throws(() => settings.changesFor('shop-1', earlier as Configuration), { name: 'Usage' })
  })

  it('C81: the URL for notifications is neither written to a host nor quoted', async () => {
    await assert.rejects(
      changesOf('notify=http://127.0.0.1/hook/T0KEN'),
      ({ name, message }: Error) => name === 'Usage' && !message.includes('T0KEN')
    )
    assert.deepEqual(await changesOf('notify=/etc/notify-url'), { notify: '/etc/notify-url' })
  })

  it('a peer restarts only for a change that it cannot reload', async () => {
    const restarts = async (text: string) => needsRestart(await changesOf(text), PRESENT)
    for (const text of ['gateway+=Cart@1=0.0.0.0:8080', 'proxy=Web@2=0.0.0.0:80', 'proxy=', 'allow+=/a', 'drain=10s'])
      assert.equal(await restarts(text), false, text)
    for (const text of ['proxy+=Web@1=0.0.0.0:443', 'allow=/a', 'allow=', 'drain=20s'])
      assert.equal(await restarts(text), true, text)
    assert.equal(await restarts('label+=a=b'), false)
  })

  it('an edit keeps comments and other settings, and repeating it changes nothing', async () => {
    const changes = await changesOf('relay=false', 'proxy=', 'label=zone=010')
    const edited = editConfiguration(Buffer.from('# mine\ndata: d\nrelay: true # why\nproxy: [a]\n'), changes)!
    assert.equal(edited, '# mine\ndata: d\nrelay: false # why\nlabels: {zone: "010"}\n')
    assert.equal(editConfiguration(Buffer.from(edited), changes), undefined)
  })
})
