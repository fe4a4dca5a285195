/** Tests how secrets are hidden in the output of hosted code (SPEC Y46). */
import assert from 'node:assert/strict'
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setImmediate as nextTurn } from 'node:timers/promises'
import { maskLine, openMask } from '../../../../node/peer/processes/process-secrets.ts'
import { createMask, looksConfidential } from '../../../../node/peer/processes/secret-mask.ts'

const URL = 'postgres://shop:p%40ss-word@db.example/shop'
const GENERATED = 'postgres://shop:Kq81vT22xW7/w==@database.example/shop_production'
const FILLER = '.'.repeat(1_000)
const HIDDEN: [what: string, value: string, printed: string, masked: string][] = [
  ['a value', URL, `cannot reach ${URL}, ${URL}`, 'cannot reach [secret A], [secret A]'],
  ['the password of a URL', URL, 'db.example refuses p@ss-word', 'db.example refuses [secret A]'],
  ['a password that its URL does not escape', 'mysql://u:a/b@c#d@db/x', 'bad a/b@c#d', 'bad [secret A]'],
  ['the password of a Go DSN', 'shop:hunter2@tcp(db)/shop', 'bad hunter2', 'bad [secret A]'],
  ['the password of a connection string', 'Host=db;Password=hunter2;', 'bad hunter2', 'bad [secret A]'],
  ['the password of any other URL', '', 'redis://:x@cache:6379/0', 'redis://:[secret]@cache:6379/0'],
  ['a password after an email address', 'smtp://shop@example.org:Kq81vT@mail:587', '"Kq81vT"', '"[secret A]"'],
  ['the same in any other URL', '', 'smtp://a@b.org:x@y@mail/ (x@y)', 'smtp://a@b.org:[secret]@mail/ (x@y)'],
  ['an unescaped password in any other URL', '', '"mysql://u:a/b#c@db/x","a@b"', '"mysql://u:[secret]@db/x","a@b"'],
  ['a password that begins like a fragment', '', 'redis://u:#Kq81@cache/0', 'redis://u:[secret]@cache/0'],
  ['a password that begins like a port', '', 'redis://u:2024?Kq81@cache/0', 'redis://u:[secret]@cache/0'],
  ['the whole of a password that looks like a host', '', 'redis://u:p@ss#word@cache', 'redis://u:[secret]@cache'],
  [
    'a token in the query of any other URL',
    '',
    'http://a:80/@b?api_token=x&c=d',
    'http://a:80/@b?api_token=[secret]&c=d'
  ],
  ['a short token in a path', 'https://ping.example/x7kTq29fLw', 'bad x7kTq29fLw', 'bad [secret A]'],
  ['a token in the path after a login', 'https://u:pass@api.example/v1/x7kTq29fLw', '/v1/x7kTq29fLw', '/v1/[secret A]'],
  ['a token in the path of any scheme', 'discord://4711/x7kTq29fLw0Zp4', 'bad 7kTq29fLw0', 'bad [secret A]'],
  ['a token before an "@" in a path', 'https://hooks.example/x7kTq29fLw@Tq29/in', 'bad x7kTq29fLw', 'bad [secret A]'],
  ['a password in JSON', '{"db":{"user":"shop","pass":"tenletters"}}', 'shop: tenletters', 'shop: [secret A]'],
  ['a login in JSON', '{"auth":"tenletters","redisAuth":"ninechars"}', 'tenletters ninechars', '[secret A] [secret A]'],
  ['the end of a login in JSON', '{"Authorization":"Bearer tenletters"}', '(tenletters)', '([secret A])'],
  ['the same after a user', '{"credential":"shop:tenletters"}', 'shop: tenletters', 'shop: [secret A]'],
  ['a password in JSON under any key', '[{"alice":"Kq81vT22xW"}]', 'alice: Kq81vT22xW', 'alice: [secret A]'],
  ['a password in a JSON object of passwords', '{"passwords":{"al":"tenletters"}}', 'al: tenletters', 'al: [secret A]'],
  ['a number in JSON', '{"pin":8271635409,"token_ttl":3600}', '8271635409 for 3600', '[secret A] for 3600'],
  ['the password of a URL in JSON', '{"url":"redis:\\/\\/:hunter2@cache"}', 'cache: hunter2', 'cache: [secret A]'],
  ['a part of a password', GENERATED, "bad port 'Kq81vT22xW7', 81vT22xW", "bad port '[secret A]', [secret A]"],
  ['a part in lower case', GENERATED, 'no host kq81vt22xw7', 'no host [secret A]'],
  ['a part of any value', 'x7#k:Tq2@9fLw0-Zp4Rr', 'bad Tq2@9fLw0-Zp', 'bad [secret A]'],
  [
    'the token of a webhook',
    'https://hooks.example/T01/x7kTq29fLw0Zp4',
    'hooks.example: x7kTq29fLw0Zp4',
    'hooks.example: [secret A]'
  ],
  ['a token in the place of a user', 'nats://x7kTq29fLw0Zp4@queue', 'bad x7kTq29fLw0Z', 'bad [secret A]'],
  ['one line of a key', 'BEGIN\nMIIEvQIBADAN\nEND', 'MIIEvQIBADAN', '[secret A]'],
  ['escaped forms', 'a"b&c', 'a\\"b&c a%22b%26c a&quot;b&amp;c', '[secret A] [secret A] [secret A]'],
  ['a short value as a whole word', 'shop', 'shop, workshop, \x1b[1mshop', '[secret A], workshop, \x1b[1m[secret A]'],
  ['a value at the end of a shortened text', 'abcdefghijkl', `${FILLER}abcdefg`, `${FILLER}[secret A]`],
  ['a value next to an ellipsis', 'abcdefghijkl', 'abcde… | …ghijkl', '[secret A]… | …[secret A]']
]

describe('the mask of secrets', () => {
  for (const [what, value, printed, masked] of HIDDEN)
    it(`Y46: it hides ${what}`, () => assert.equal(createMask([['A', value]])(printed), masked))

  it('Y46: it leaves nothing of values that overlap', () => {
    assert.equal(createMask(Object.entries({ A: 'abcdefgh', B: 'efghijkl' }))('abcdefghijkl'), '[secret A]')
  })

  it('Y46: it keeps common settings, unless they are used as a password', () => {
    const mask = createMask(Object.entries({ DEBUG: '1', LEVEL: 'error', PORT: '5432', DB_PASSWORD: 'test' }))
    assert.equal(mask('error 1 at 5432: test'), 'error 1 at 5432: [secret DB_PASSWORD]')
  })

  it('Y46: it hides the fields of a line', () => {
    const mask = createMask([['A', 'hunter2']])
    assert.deepEqual(maskLine(mask, { text: 'failed', fields: { stack: 'hunter2' } })?.fields, { stack: '[secret A]' })
    assert.equal(maskLine(mask, { text: 'failed', fields: { count: 1 } }), undefined)
  })

  it('Y46: it knows the old and the new values after the file has been replaced or deleted', async () => {
    const directory = mkdtempSync(join(tmpdir(), 'mask-'))
    const file = join(directory, 'secrets')
    writeFileSync(file, 'A=first\n')
    const mask = openMask({ files: [file] }, file)
    writeFileSync(file, 'A=second\n')
    await nextTurn()
    const replaced = mask('first second')
    rmSync(directory, { recursive: true })
    await nextTurn()
    assert.deepEqual([replaced, mask('first second')], Array(2).fill('[secret A] [secret A]'))
  })

  it('Y46: it hides a password whichever of its characters are escaped', () => {
    const mask = createMask([['PASSWORD', "k9/T'ä 2!x"]])
    const forms = [
      'k9/T%27%C3%A4+2%21x',
      'k9%2fT%2527%c3%a4%202',
      "k9\\/T'\\u00e4 2!x",
      "k9/T\\'\\xc3\\xa4 2!x",
      'k9&#x2F;T&#39;ä 2!x'
    ]
    for (const form of forms) assert.equal(mask(`%20 (${form}) &amp;`), '%20 ([secret PASSWORD]) &amp;', form)
  })

  it('Y46: it hides a password in Base64 and in hexadecimal, whatever precedes it', () => {
    const mask = createMask([['A', GENERATED]])
    for (const encoding of ['base64', 'base64url', 'hex'] as const)
      for (const user of ['', 'a', 'ab']) {
        const encoded = Buffer.from(`${user}Kq81vT22xW7/w==`).toString(encoding)
        assert.match(mask(encoded), /^.{0,4}\[secret A\]$/)
      }
  })

  it('Y46: it leaves hosts, databases and directories readable', () => {
    const text = 'postgres: database.example has no shop_production, see /etc/upstart-peer/peer.yaml'
    for (const value of [
      GENERATED,
      `${GENERATED},${GENERATED}`,
      'postgres://shop:shop_production7@database.example/shop_production',
      'Host=database.example;Database=shop_production;Password=Kq81vT22xW7',
      'shop:Kq81vT22xW7@tcp(database.example)/shop_production',
      'https://shop:Kq81vT22xW7@database.example/shop_production',
      'sqlserver://database.example:1433;database=shop_production;password=Kq81vT22xW7',
      'mongodb://shop:Kq81vT22xW7@other:27017,database.example:27017/shop_production',
      'www.database.example',
      '/etc/upstart-peer/shop.pem'
    ])
      assert.equal(createMask([['A', value]])(text), text, value)
  })

  it('Y46: it does not take the name of a database for a token', () => {
    for (const name of ['b2b_portal', 'myshopproductiondb', 'shop_20261231'])
      for (const server of ['postgres://shop:Kq81vT22xW7@db', 'postgres://', 'mysql2://shop@db'])
        assert.equal(createMask([['A', `${server}/${name}`]])(`"${name}" is missing`), `"${name}" is missing`)
  })

  it('Y46: it takes a long value under the name "auth" for a password, but neither a method nor an author', () => {
    assert.equal(createMask([['A', '{"auth":"basic","author":"tenletters"}']])('basic tenletters'), 'basic tenletters')
    const variables = Object.entries({ REDIS_AUTH: 'tenletters', SMTP_AUTH: 'login', AUTHOR: 'tenletters' })
    assert.deepEqual(
      variables.filter(([name, value]) => looksConfidential(name, value)),
      [['REDIS_AUTH', 'tenletters']]
    )
  })

  it('Y46: it does not take an email address after a URL for a login', () => {
    for (const text of ['http://localhost:3000?email=a@b.org', '{"url":"https://shop.example","email":"a@b.org"}'])
      assert.equal(createMask([])(text), text)
  })

  it('Y46: it hides a part of a password wherever a connection string has it', () => {
    for (const value of [
      'sqlserver://db:1433;database=shop;password=a@Kq81vT22xW7Zp4',
      'jdbc:db2://db/shop:password=Kq81vT22xW7Zp4;',
      'tcp://cache:6379?auth=Kq81vT22xW7Zp4',
      'tcp://cache:6379?signature=Kq81vT22xW7Zp4',
      "host=db password='a Kq81vT22xW7Zp4'",
      'Server=db;Password="ab;Kq81vT22xW7Zp4"'
    ])
      assert.equal(createMask([['A', value]])('bad (Kq81vT22xW7Z)'), 'bad ([secret A])', value)
  })

  it('Y46: it does not point at a word that a password contains', () => {
    const mask = createMask(Object.entries({ PASS: 'password2027', KEY: 'correcthorsebattery' }))
    assert.equal(mask('password is wrong: correcthorse'), 'password is wrong: [secret KEY]')
  })
})
