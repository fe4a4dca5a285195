/** Private keys and secrets files are not bundled unless the author lists them. */
import assert from 'node:assert/strict'
import { constants } from 'node:buffer'
import { createPublicKey, generateKeyPairSync, type KeyObject } from 'node:crypto'
import { mkdir, mkdtemp, rm, symlink, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { secretIn } from '../../../../../node/authoring/pack/checks/secrets.ts'
import { pack as packUpgrade } from '../../../../../node/authoring/pack/pack.ts'
import { packPrograms } from '../../../../../node/authoring/pack/programs/programs.ts'
import { sealKey } from '../../../../../node/peer/keys/encrypted-key.ts'
import { defineUpgrade, type ObjectCommand } from '../../../../../src/index.ts'
import { FAR, testFleet } from '../../../../src/upgrade/fleet.ts'

/** PKCS#12 files made by OpenSSL. The first has only a key, and the second has only a certificate. */
const PKCS12 =
  'MIHiAgEDMIHcBgkqhkiG9w0BBwGggc4EgcswgcgwgcUGCSqGSIb3DQEHAaCBtwSBtDCBsTCBrgYLKoZIhvcNAQwKAQKggZ4wgZswVwYJKoZIhvcNAQUNMEowKQYJKoZIhvcNAQUMMBwECHgLXcq2MhanAgIIADAMBggqhkiG9w0CCQUAMB0GCWCGSAFlAwQBAgQQR2XYMLsRsI/6rGtew1M6mQRA6GHebKhMixosHDvgJFsxXuSwpFVf49D4g6RjevTHEUJQGnxWTqhVC0tKdwBi96Tj1SsqJcjODozYaFDThhDXHQ=='
const CERTIFICATE =
  'MIIBmAIBAzCCAZEGCSqGSIb3DQEHAaCCAYIEggF+MIIBejCCAXYGCSqGSIb3DQEHAaCCAWcEggFjMIIBXzCCAVsGCyqGSIb3DQEMCgEDoIIBSjCCAUYGCiqGSIb3DQEJFgGgggE2BIIBMjCCAS4wgeGgAwIBAgIUfZncwpzpJ8oTFtrINtvxSnitO/swBQYDK2VwMAwxCjAIBgNVBAMMAXgwIBcNMjYxMjIyMTAxMjMwWhgPMjA1NDA1MDgxMDEyMzBaMAwxCjAIBgNVBAMMAXgwKjAFBgMrZXADIQCL5Tm9kstnCLnWLQplnmGGdr9QIFEYsBSf1gyz/qrPUqNTMFEwHQYDVR0OBBYEFDqd8JatWLlnq4TN89iVSxt/rSn6MB8GA1UdIwQYMBaAFDqd8JatWLlnq4TN89iVSxt/rSn6MA8GA1UdEwEB/wQFMAMBAf8wBQYDK2VwA0EA3XTDZAFdi2+pvWGiYWI0AwbWys4x8rdHAFyzZ2utGuS8aE85IIuxW4Nf1BnkJ5gluaVMP9cYa/OAcznJM30BAQ=='
const base64 = (text: string) => Buffer.from(text, 'base64')
const kindOf = (path: string, contents: string | Uint8Array) => secretIn(path, Buffer.from(contents))?.kind

describe('secrets in bundles', () => {
  const { privateKey: ec } = generateKeyPairSync('ec', { namedCurve: 'P-256' })
  const { privateKey: rsa } = generateKeyPairSync('rsa', { modulusLength: 1024 })
  const { privateKey: edwards } = generateKeyPairSync('ed25519')
  const locked = { cipher: 'aes-256-cbc', passphrase: 'secret' }
  const pem = (key: KeyObject, type: any = 'pkcs8', more = {}) => String(key.export({ format: 'pem', type, ...more }))

  it('private keys are recognized by their contents', async () => {
    const ssh = `-----BEGIN OPENSSH PRIVATE KEY-----\r\n${'b3BlbnNzaC1rZXktdjEAAAAA'.repeat(3)}\r\n`
    const keys: Record<string, string | Uint8Array> = {
      'PKCS#8': pem(edwards),
      'PKCS#8, encrypted': pem(rsa, 'pkcs8', locked),
      'PKCS#1': pem(rsa, 'pkcs1'),
      'PKCS#1, encrypted': pem(rsa, 'pkcs1', locked),
      'SEC 1': pem(ec, 'sec1'),
      'with text before': `Bag Attributes\n    friendlyName: web\n${pem(ec)}`,
      'in JSON': JSON.stringify({ private_key: pem(ec) }),
      'in code': `const key = ${JSON.stringify(pem(ec)).replaceAll('\\n', "\\n' +\n  '")}`,
      OpenSSH: ssh,
      'in settings of Kubernetes': `client-key-data: ${Buffer.from(pem(rsa, 'pkcs1')).toString('base64')}\n`,
      'in a secret of Kubernetes': `tls.key: ${Buffer.from(pem(ec)).toString('base64')}\n`,
      OpenPGP: `-----BEGIN PGP PRIVATE KEY BLOCK-----\nVersion: 2\nComment: a: b\n\n${'lQOYBF'.repeat(10)}`,
      SSH2: '---- BEGIN SSH2 ENCRYPTED PRIVATE KEY ----\nP2/56wAAA',
      PuTTY: 'PuTTY-User-Key-File-3: ssh-ed25519\nEncryption: none\n',
      age: `# created: 2026\nAGE-SECRET-KEY-1${'Q'.repeat(58)}\n`,
      WireGuard: `[Interface]\nPrivateKey = ${'a'.repeat(43)}=\n`,
      JWK: JSON.stringify(ec.export({ format: 'jwk' })),
      'JWK in a text': JSON.stringify({ signing: JSON.stringify(rsa.export({ format: 'jwk' })) }),
      DER: edwards.export({ format: 'der', type: 'pkcs8' }),
      'DER, PKCS#1': rsa.export({ format: 'der', type: 'pkcs1' }),
      'DER, SEC 1': ec.export({ format: 'der', type: 'sec1' }),
      'DER, encrypted': ec.export({ format: 'der', type: 'pkcs8', ...locked }),
      'PKCS#12': base64(PKCS12),
      'Java key store': Buffer.from('feedfeed00000002000000010000000100046d796b79', 'hex'),
      'operator, encrypted': await sealKey(edwards, 'passphrase')
    }
    for (const [what, contents] of Object.entries(keys)) assert.equal(kindOf('notes.txt', contents), 'key', what)
    assert.equal(kindOf('peer.key', `${'ab'.repeat(32)}\n`), 'key')
  })

  it('a file that exceeds the maximum string length is scanned', () => {
    const model = Buffer.alloc(constants.MAX_STRING_LENGTH + 1)
    model.write('kty', 1000)
    assert.equal(secretIn('model.bin', model), undefined)
  })

  it('public keys, and text that only mentions keys, are not reported', () => {
    const others: Record<string, string | Uint8Array> = {
      'public key': String(createPublicKey(rsa).export({ format: 'pem', type: 'spki' })),
      'public JWK': JSON.stringify(createPublicKey(ec).export({ format: 'jwk' })),
      'public DER': createPublicKey(rsa).export({ format: 'der', type: 'spki' }),
      certificate: '-----BEGIN CERTIFICATE-----\nMIIBmAIBAzCCAZEGCSqGSIb3DQEHAaCCAYIE\n',
      'certificates of PKCS#12': base64(CERTIFICATE),
      'code that writes keys': "'-----BEGIN PRIVATE KEY-----\\n' + lines.join('\\n') + '\\n-----END PRIVATE KEY-----'",
      documentation: '-----BEGIN PRIVATE KEY-----\nMIIE…\n-----END PRIVATE KEY-----',
      'a digest': 'ab'.repeat(32)
    }
    for (const [what, contents] of Object.entries(others)) assert.equal(kindOf('notes.txt', contents), undefined, what)
  })

  it('files that usually hold secrets are recognized by their names', () => {
    const secrets = [
      '.env',
      '.env.local',
      'prod.env',
      'a/.netrc',
      '.ssh/config',
      'home/.aws/credentials',
      'secrets.yml'
    ]
    for (const path of [...secrets, 'config/master.key', '.bash_history'])
      assert.equal(kindOf(path, 'x'), 'secret', path)
    assert.equal(kindOf('.npmrc', '//npm.example/:_authToken=npm_abc'), 'secret')
    assert.equal(kindOf('pip.conf', 'index-url = https://a@b.org:hunter2@pypi.example'), 'secret')
    for (const path of ['.env.example', 'prod.env.sample', '.npmrc', 'keys.js', 'env.js', 'secrets.py', 'monkey'])
      assert.equal(kindOf(path, 'save-exact=true'), undefined, path)
    assert.equal(kindOf('.npmrc', '//npm.example/:_authToken=${NPM_TOKEN}'), undefined)
    assert.equal(kindOf('server.key', '-----BEGIN PUBLIC KEY-----\n'), undefined)
  })

  describe('in `pack`', () => {
    let directory: string
    const write = async (path: string, text: string): Promise<void> => {
      await mkdir(dirname(join(directory, path)), { recursive: true })
      await writeFile(join(directory, path), text)
    }
    const pack = (more: Partial<ObjectCommand>) => {
      const object: ObjectCommand = { command: ['node', 'server.js'], http: true, ...more }
      return packPrograms(
        directory,
        defineUpgrade({ version: 1, description: '', classes: { Shop: { object } } }).programs
      )
    }
    const holds = async (more: Partial<ObjectCommand>, text: string): Promise<boolean> =>
      [...(await pack(more)).files.values()].some((one) => Buffer.from(one).includes(text))

    before(async () => {
      directory = await mkdtemp(join(tmpdir(), 'upstart-secrets-'))
      await write('shop/server.js', '')
      await write('shop/prod.env', 'PASSWORD=hunter2')
      await write('shop/node_modules/tls/test/key.pem', pem(ec))
    })
    after(async () => await rm(directory, { recursive: true }))

    it('a file of secrets is left out and named', async () => {
      const { warnings } = await pack({ directory: './shop' })
      assert.match(warnings.join(), /shop\/prod\.env \(an environment file\).* files: \['\.\/shop\/prod\.env'\]/)
      assert.ok(!(await holds({ directory: './shop' }, 'hunter2')))
      assert.ok(!(await holds({ files: ['./shop'] }, 'hunter2')))
    })

    it('a symlink does not hide the name of a secrets file', async () => {
      await write('elsewhere/prod.env', 'PASSWORD=hunter3')
      await write('linked/server.js', '')
      await symlink('../elsewhere/prod.env', join(directory, 'linked/settings'))
      assert.ok(!(await holds({ directory: './linked' }, 'hunter3')))
    })

    it('a private key is refused, whatever its name', async () => {
      const key = pem(edwards)
      await write('shop/lib/notes.txt', key)
      for (const more of [{ directory: './shop' }, { files: ['./shop' as const] }])
        await assert.rejects(pack(more as Partial<ObjectCommand>), {
          name: 'Usage',
          message: / shop\/lib\/notes\.txt \(a private key\); .*exclude: \['shop\/lib\/notes\.txt'\]/
        })
      assert.ok(!(await holds({ directory: './shop', exclude: ['shop/lib'] }, key)))
    })

    it('a private key in a module is refused, even in a package', async () => {
      const { trust } = testFleet()
      const packed = async (code: string, more = '') => {
        const definition = `import { defineUpgrade } from 'upstart-peer'
export default defineUpgrade({ version: 1, description: '', classes: { Till: { object: './till.ts' } }, ${more} })`
        await write('up/upgrade.ts', definition)
        await write(
          'up/till.ts',
          `${code}\nexport default class Till {\n  static methods = { account: 'observer' }\n  account(): unknown { return account }\n}`
        )
        const out = join(directory, 'v1.upgrade')
        const source = join(directory, 'up')
        return (await packUpgrade({ source, fleet: trust.fleet, parents: [], expiresMs: FAR, out })).warnings.join('\n')
      }
      await write('up/account.json', JSON.stringify({ key: pem(ec) }))
      const imported = "import account from './account.json' with { type: 'json' }"
      await assert.rejects(packed(imported), {
        name: 'Usage',
        message: / account\.json \(a private key\) .* sharedKeys: \['\.\/account\.json'\]/
      })
      assert.equal(await packed(imported, "sharedKeys: ['./account.json']"), '')

      await write(
        'node_modules/of-the-company/index.js',
        `export default ${JSON.stringify(ec.export({ format: 'jwk' }))}`
      )
      const company = "import account from 'of-the-company'"
      const fix = /sharedKeys: \['(\.\.\/node_modules\/of-the-company\/index\.js)'\]/
      await assert.rejects(packed(company), { name: 'Usage', message: fix })
      assert.equal(await packed(company, "sharedKeys: ['../node_modules/of-the-company/index.js']"), '')

      // The fix lists all affected files, in the syntax of the field.
      for (const name of ['.keys/a.js', 'b:live.js'])
        await write(`up/${name}`, `export default ${JSON.stringify(pem(ec))}`)
      const both = "import a from './.keys/a.js'\nimport b from './b:live.js'\nconst account = [a, b]"
      const insisting = "sharedKeys: ['./.keys/a.js', './b:live.js']"
      await assert.rejects(packed(both), ({ message }: Error) => message.includes(insisting))
      assert.equal(await packed(both, insisting), '')

      // A key that the bundler drops is not in the bundle.
      assert.equal(await packed(`/*\n${pem(ec)}*/\nconst unused = ${JSON.stringify(pem(ec))}\nconst account = 1`), '')
      assert.match(
        await packed('const account = 1', "sharedKeys: ['./account.json']"),
        /^"sharedKeys" .*\.\/account\.json/
      )
    })

    it('a private key in the code of a program is refused, also in its packages', async () => {
      await write('run/server.js', `const key = ${JSON.stringify(pem(ec))}`)
      const command = ['node', './run/server.js']
      await assert.rejects(pack({ command }), {
        name: 'Usage',
        message: /run\/server\.js \(a private key\); .* files: \['\.\/run/
      })
      assert.ok(await holds({ command, files: ['./run/server.js'] }, 'PRIVATE KEY'))
      await write('run/tls.pem', pem(ec))
      assert.ok(await holds({ command: ['serve', '--key', './run/tls.pem'] }, 'PRIVATE KEY'), 'a key that is named')

      await write('packed/node_modules/of-the-company/index.js', `export default ${JSON.stringify(pem(ec))}`)
      await assert.rejects(pack({ directory: './packed' }), {
        name: 'Usage',
        message: /packed\/node_modules\/of-the-company\/index\.js/
      })
    })

    it('the author can include a file by listing it', async () => {
      const files = ['./shop/prod.env', './shop/lib/notes.txt'] as const
      assert.ok(await holds({ directory: './shop', files: [...files] }, 'hunter2'))
      assert.ok(await holds({ files: ['./shop', ...files] }, 'hunter2'))
      await assert.rejects(async () => await pack({ directory: './shop', files: ['./other'] }), { name: 'Malformed' })
    })
  })
})
