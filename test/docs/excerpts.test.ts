/** Checks that the excerpts on the pages about classes match the examples, which other tests run. */
import assert from 'node:assert/strict'
import { blocksOf, readPage } from './pages.ts'

const QUOTED = {
  'docs/guides/libp2p.md': [
    'functions.ts',
    'chat-node.ts',
    'v1/chat.ts',
    'v1/upgrade.ts',
    'stand-in.ts',
    'chat-node.ts',
    'v2/chat.ts',
    'v2/upgrade.ts'
  ].map((file) => `libp2p/${file}`),
  'docs/guides/two-services.md': ['mail/v1/upgrade.ts', 'mail/v1/mailbox.ts', 'mail/v2/relay.ts'],
  'docs/tasks/replication.md': ['seats/v1/seats.ts', 'seats/v2/seats.ts', 'seats/v2/upgrade.ts'],
  'docs/tasks/migrations.md': [
    'mail/v2/mail.ts',
    'tracker/index/transform.ts',
    'tracker/keys/transform.ts',
    'tracker/split/transform.ts'
  ]
}

describe('excerpts of the examples', () => {
  for (const [page, files] of Object.entries(QUOTED))
    it(`${page} quotes their files verbatim and in order`, () => {
      const shown = blocksOf(readPage(page)).flatMap(({ text, line }) => {
        const [, path, code] = /^(?:\/\/|#) examples\/(\S+)\n([\s\S]*)$/.exec(text) ?? []
        if (path === undefined) return []
        let source = readPage(`examples/${path}`)
        for (const part of code!.split('\n…\n')) {
          const at = source.indexOf(`${part}\n`)
          assert(at >= 0, `${page}:${line}: ${path} does not have, or not there:\n${part}`)
          source = source.slice(at + part.length)
        }
        return [path]
      })
      assert.deepEqual(shown, files)
    })
})
