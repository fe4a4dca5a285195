export * from '../../node/library/replicated/voting.ts'
