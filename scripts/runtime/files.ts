export * from '../../node/library/forms/copy-files.ts'
