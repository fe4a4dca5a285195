export * from '../../node/library/replicated/index.ts'
