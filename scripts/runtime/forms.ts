export * from '../../node/library/forms/index.ts'
