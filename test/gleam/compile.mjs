// compile.mjs COMPILER OUT LIBRARIES: Gleam's own compiler over the package in erl/, its examples, its tests and the examples in
// its documentation. Leaves in OUT
//   erl/             the Erlang that the compiler made
//   externals.term   [{Module, Function, Arity, Where}.] of the package's @external lines
//   blocks.term      [{Module, shared | alone | no_node, Where}.] of the documentation's examples that are run
// and ends with 1 when it, or rules.mjs, found something.
//
// Everything is compiled as one package, against the compiled LIBRARIES.
// The package alone and each example with it are compiled first, so that nothing leans on what its users do not have.
import fs from 'node:fs'
import path from 'node:path'
import { program } from './compiler.mjs'
import { exampleProjects, modules } from './source.mjs'
import { atom, blocks, blocksTerm, isRun, pageBlocks, quoted } from './blocks.mjs'
import { externals } from './externals.mjs'
import { findings } from './rules.mjs'

const [compiler, out, libraries] = process.argv.slice(2)
const here = import.meta.dirname ?? path.dirname(new URL(import.meta.url).pathname)
const root = path.join(here, '../..')
process.chdir(root)

const standins = modules('test/gleam/standins')
const core = modules('erl/src')
const remora = [...core, ...modules('erl/durable/src')]
const tests = [...modules('erl/test'), ...modules('test/durable')]
const examples = exampleProjects()
const docs = [...remora.flatMap(blocks), ...pageBlocks()]

const all = [...remora, ...tests, ...examples.flat()]
const known = new Set([...standins, ...all].map((m) => m.name))
const wrong = [
  ...standins.flatMap((m) => findings(m, known, false)),
  ...remora.flatMap((m) => findings(m, known, !m.name.includes('/internal/'))),
  ...[...tests, ...examples.flat(), ...docs].flatMap((m) => findings(m, known, false)),
]
if (wrong.length) {
  console.error(wrong.join('\n'))
  process.exit(1)
}

fs.mkdirSync(path.join(out, 'erl'), { recursive: true })
const gleam = program(compiler, out, libraries)

compile('the package', core)
compile('remora_durable', remora)
for (const example of examples) compile(path.dirname(example[0].file), [...remora, ...example])
for (const [name, text] of compile('everything', [...all, ...docs]))
  if (!name.includes('@@')) fs.writeFileSync(path.join(out, 'erl', name), text)

const lines = (list) => list.map((line) => line + '.\n').join('')
fs.writeFileSync(
  path.join(out, 'externals.term'),
  lines(remora.flatMap(externals).map((e) => `{${atom(e.module)}, ${atom(e.function)}, ${e.arity}, ${quoted(e.where)}}`)),
)
fs.writeFileSync(path.join(out, 'blocks.term'), blocksTerm(docs))
console.log(`${remora.length} modules, ${docs.length} examples in documentation (${docs.filter(isRun).length} are run)`)

function compile(what, sources) {
  const { files, warnings, error } = gleam(sources)
  if (files && !/^warning: /m.test(warnings)) return files
  const shown = docs.reduce((text, block) => text.replaceAll(`/src/${block.name}.gleam`, block.where), error ?? warnings)
  console.error(`${what} ${files ? 'has warnings' : 'does not compile'}:\n${shown}`)
  process.exit(1)
}
