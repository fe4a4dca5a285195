import { runHistory } from './random-forms.ts'

describe('random histories of replicated forms', () => {
  it('E10: every served version reads the values that the model predicts, despite rollbacks and careless conversions', async () => {
    for (let seed = 1; seed <= 12; seed++) await runHistory(seed)
  })
})
