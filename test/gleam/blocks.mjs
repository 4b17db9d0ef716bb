// blocks.mjs: the examples in documentation as Gleam modules, so that the test run compiles and runs what a reader copies.
// A block of statements is the body of a main; one with a function in it is a module, and its main, if it has one, is run.
//
//   <!-- alone -->               above a block: runs in a fresh VM, the node fresh@127.0.0.1, without a companion
//   <!-- alone, no node -->      runs in a fresh VM that is no node yet, as `gleam run` starts it
//   <!-- compile only: why -->   is not run
//   <!-- not compiled: why -->   is left out
//   nothing                      runs in the VM of the tests, beside its companion and the node other@127.0.0.1
//
// A block of a Markdown page that is run also runs on two connected nodes, one after the other (gleam_docs.erl).
import fs from 'node:fs'

// [{ name: 'doc/remora_codec_1', kind, where, text }] of a module's doc comments or of a Markdown file.
export function blocks({ name, file, text }) {
  const lines = text.split('\n')
  const doc = file.endsWith('.md') ? lines : lines.map((line) => line.match(/^\s*\/\/\/\/? ?(.*)$/)?.[1])
  const found = []
  let mark = 'shared'
  for (let i = 0; i < doc.length; i++) {
    const comment = doc[i]?.match(/^<!-- (alone|alone, no node|compile only: .+|not compiled: .+) -->$/)
    if (comment) mark = comment[1].split(':')[0].replace('alone, no node', 'no_node')
    if (doc[i] !== '```gleam') continue
    const from = i + 1
    while (doc[++i] !== '```') if (i >= doc.length) throw new Error(`${file}:${from}: the block does not end`)
    const body = doc.slice(from, i).map((line) => line ?? '')
    const id = `doc/${name.replaceAll('/', '_')}_${found.length + 1}`
    const text = module(body)
    const kind = text.includes('pub fn main()') ? mark : 'compile only'
    if (mark !== 'not compiled') found.push({ name: id, file: `${file}:${from + 1}`, where: `${file}:${from + 1}`, kind, text })
    mark = 'shared'
  }
  return found
}

// The blocks of the Markdown pages below the working directory.
export function pageBlocks() {
  const pages = ['cnode/doc', 'erl/doc'].flatMap((folder) => fs.readdirSync(folder).sort().map((name) => `${folder}/${name}`))
  return ['README.md', 'erl/README.md', ...pages.filter((name) => name.endsWith('.md'))].flatMap((file) => {
    const name = file.replace(/\W/g, '_').toLowerCase()
    return blocks({ name, file, text: fs.readFileSync(file, 'utf8') })
  })
}

export const isRun = (block) => block.kind !== 'compile only'
export const quoted = (text) => `"${text.replace(/["\\]/g, '\\$&')}"`
export const atom = (text) => `'${text.replaceAll('/', '@')}'`

// The blocks that are run, as gleam_docs.erl reads them.
export const blocksTerm = (docs) =>
  docs.filter(isRun).map((block) => `{${atom(block.name)}, ${block.kind}, ${quoted(block.where)}}.\n`).join('')

function module(lines) {
  if (lines.some((line) => /^(pub |fn |type |const )/.test(line))) return lines.join('\n') + '\n'
  const isImport = (line) => line.startsWith('import ')
  const body = lines.filter((line) => !isImport(line)).map((line) => (line ? '  ' + line : line))
  // An expression at the end is what main returns.
  const last = body.findLast((line) => /^  [a-z]/.test(line)) ?? ''
  const end = last.startsWith('  let ') ? ['  Nil'] : []
  return [...lines.filter(isImport), 'pub fn main() {', ...body, ...end, '}', ''].join('\n')
}
