import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { generateKeyPairSync } from 'node:crypto'
import { mkdtemp, readFile, rm, stat, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'
import { commandSigner } from '../../../../node/cli/options.ts'
import { generateKeyFiles, readPublicKey, readSeed, readSigner } from '../../../../node/peer/keys/operator-keys.ts'
import { publicKeyFromRaw, publicKeyOf, verifyEd25519 } from '../../../../src/trust/keys.ts'

const UPSTART = fileURLToPath(new URL('../../../../node/bin/upstart.js', import.meta.url))
const PASSPHRASE = 'correct horse battery staple'
const VARIABLES = ['UPSTART_PASSPHRASE', 'UPSTART_PASSPHRASE_FILE']

describe('encrypted keys and external signers', () => {
  let directory: string
  const at = (name: string): string => join(directory, name)
  const earlier = new Map(VARIABLES.map((name) => [name, process.env[name]]))
  const passphrase = async (text: string): Promise<void> => {
    await writeFile(at('passphrase'), `${text}\n`, { mode: 0o600 })
    process.env['UPSTART_PASSPHRASE_FILE'] = at('passphrase')
  }

  before(async () => {
    directory = await mkdtemp(join(tmpdir(), 'upstart-keys-'))
    await generateKeyFiles(at('sealed'), PASSPHRASE)
    await generateKeyFiles(at('plain'))
  })
  beforeEach(() => passphrase(PASSPHRASE))
  after(async () => {
    for (const [name, value] of earlier)
      if (value === undefined) delete process.env[name]
      else process.env[name] = value
    await rm(directory, { recursive: true })
  })

  it('an encrypted key needs its passphrase to sign, but not to show its public key', async () => {
    const signer = await readSigner(at('sealed'))
    delete process.env['UPSTART_PASSPHRASE_FILE']
    assert.deepEqual(await readPublicKey(at('sealed')), signer.key)
    assert.deepEqual(await readPublicKey(at('sealed.pub')), signer.key)
    await passphrase(PASSPHRASE)
    assert.equal((await stat(at('sealed'))).mode & 0o777, 0o600)
    const text = await readFile(at('sealed'), 'utf8')
    assert(!text.includes(Buffer.from(await readSeed(at('sealed'))).toString('hex')))
  })

  it('a modified file and a wrong passphrase are refused @long', async () => {
    const value = JSON.parse(await readFile(at('sealed'), 'utf8'))
    const flipped = (hex: string): string => `${hex[0] === '0' ? '1' : '0'}${hex.slice(1)}`
    for (const field of ['public', 'sealed']) {
      await writeFile(at('changed'), JSON.stringify({ ...value, [field]: flipped(value[field]) }))
      await assert.rejects(readSigner(at('changed')), { name: 'WrongPassphrase' }, field)
    }
    // The cost must neither exhaust memory nor make guessing cheap.
    for (const cost of [2 ** 10, 2 ** 30, 100_000]) {
      await writeFile(at('changed'), JSON.stringify({ ...value, cost }))
      await assert.rejects(readSigner(at('changed')), { name: 'Malformed' }, String(cost))
    }
    await passphrase('something else')
    await assert.rejects(readSigner(at('sealed')), { name: 'WrongPassphrase' })
    await writeFile(at('changed'), '{')
    await assert.rejects(readPublicKey(at('changed')), { name: 'Malformed' })
  })

  it('a key that OpenSSL encrypted is read, too', async () => {
    const { privateKey, publicKey } = generateKeyPairSync('ed25519')
    const pem = privateKey.export({ format: 'pem', type: 'pkcs8', cipher: 'aes-256-cbc', passphrase: PASSPHRASE })
    await writeFile(at('openssl'), pem)
    assert.deepEqual((await readSigner(at('openssl'))).key, publicKeyOf(publicKey))
    await passphrase('something else')
    await assert.rejects(readSigner(at('openssl')), { name: 'WrongPassphrase' })
  })

  it('without a terminal the passphrase comes from the environment, and child processes do not inherit it @long', async () => {
    delete process.env['UPSTART_PASSPHRASE_FILE']
    const environment = Object.fromEntries(Object.entries(process.env).filter(([name]) => !VARIABLES.includes(name)))
    const upstart = (env: object, ...args: string[]) =>
      promisify(execFile)(process.execPath, [UPSTART, ...args], {
        env: { ...environment, ...env } as NodeJS.ProcessEnv
      })
    await writeFile(at('root.json'), '{}')
    await assert.rejects(
      upstart({}, 'sign', at('root.json'), '--key', at('sealed')),
      /Usage: .*UPSTART_PASSPHRASE_FILE/
    )
    await assert.rejects(upstart({ UPSTART_PASSPHRASE: 'short' }, 'keygen', at('x'), '--encrypt'), /8 to 1024/)
    const secret = { UPSTART_PASSPHRASE: PASSPHRASE }
    await upstart(secret, 'keygen', at('second'), '--encrypt')
    // The command of `--sign-with` would see the passphrase of the other key.
    const made = upstart(
      secret,
      ...['root', 'new', '--root', `${at('second.pub')},${at('plain.pub')}`, '--open', '--out', at('made.json')],
      ...['--sign', at('second'), '--sign-with', `env > ${at('seen')}; exit 3`, '--as', at('plain.pub')]
    )
    await assert.rejects(made, /Unsigned: --sign-with: .*exit code 3/)
    const seen = await readFile(at('seen'), 'utf8')
    assert(seen.includes('PATH='))
    assert(!seen.includes(PASSPHRASE))
  })

  it('a command may write its signature in any supported encoding, and the signature is verified', async () => {
    const key = await readPublicKey(at('plain.pub'))
    const signing = (file: string, form: string): string =>
      `'${process.execPath}' -e "const c=require('crypto'),f=require('fs');const s=c.sign(null,f.readFileSync(0),f.readFileSync('${at(file)}'));process.stdout.write(${form})"`
    const message = new TextEncoder().encode('what is signed')
    for (const form of ['s', "s.toString('hex')+'\\n'", "s.toString('base64')"]) {
      const signature = commandSigner(signing('plain', form), key).sign(message)
      assert(verifyEd25519(publicKeyFromRaw(Buffer.from(key.keyval.public, 'hex')), message, signature), form)
    }
    await generateKeyFiles(at('other'))
    assert.throws(() => commandSigner(signing('other', 's'), key).sign(message), { name: 'WrongSignature' })
    // The command does not read its input. An input larger than the pipe buffer guarantees that the write fails.
    for (const bytes of [message, new Uint8Array(1024 * 1024)])
      assert.throws(() => commandSigner('echo hello', key).sign(bytes), { name: 'WrongSignature' })
    assert.throws(() => commandSigner('no-such-command-here 2>&-', key).sign(message), { name: 'Unsigned' })
  })
})
