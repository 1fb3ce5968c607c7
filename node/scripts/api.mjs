// The TypeScript part of scripts/check_api.py.
//
//     node api.mjs snapshot PACKAGE FOLDER
//     node api.mjs compare RELEASED CURRENT

import { mkdirSync, writeFileSync } from 'node:fs'
import { dirname, join, relative } from 'node:path'
import { fileURLToPath } from 'node:url'

import ts from 'typescript'

const ENTRIES = ['index.d.ts', 'testing.d.ts']

function load(...folders) {
  const files = folders.flatMap((folder) => ENTRIES.map((entry) => join(folder, entry)))
  const typeRoots = [fileURLToPath(new URL('../node_modules/@types', import.meta.url))]
  return ts.createProgram(files, { strict: true, lib: ['lib.esnext.d.ts'], types: ['node'], typeRoots })
}

/** Private members are dropped, because the compiler never considers two classes that have them compatible. */
function snapshot(packageFolder, folder) {
  const dist = join(packageFolder, 'dist')
  const printer = ts.createPrinter({ removeComments: true })
  for (const source of load(dist).getSourceFiles()) {
    if (!source.fileName.startsWith(dist)) continue
    const file = join(folder, relative(dist, source.fileName))
    mkdirSync(dirname(file), { recursive: true })
    writeFileSync(
      file,
      printer.printFile(source).replace(/^ *(#private|(private|protected) (?!constructor)).*\n/gm, ''),
    )
  }
}

function compare(released, current) {
  const program = load(released, current)
  const checker = program.getTypeChecker()
  const resolve = (symbol) => (symbol.flags & ts.SymbolFlags.Alias ? checker.getAliasedSymbol(symbol) : symbol)
  const exportsOf = (file) => checker.getExportsOfModule(checker.getSymbolAtLocation(program.getSourceFile(file)))
  const signaturesOf = (type) => [...type.getCallSignatures(), ...type.getConstructSignatures()]
  const isOurs = (symbol) => symbol.declarations?.some((node) => node.getSourceFile().fileName.startsWith(released))
  const visited = new Map()
  const currentClasses = new Map(
    ENTRIES.flatMap((entry) => exportsOf(join(current, entry)))
      .filter((symbol) => resolve(symbol).flags & ts.SymbolFlags.Class)
      .map((symbol) => [symbol.name, checker.getDeclaredTypeOfSymbol(resolve(symbol))]),
  )

  function compareMembers(path, before, after, compareMember) {
    for (const old of before) {
      const now = after.find((symbol) => checker.symbolToString(symbol) === checker.symbolToString(old))
      if (now) compareMember(`${path}.${old.name}`, resolve(old), resolve(now))
      else console.log(`${path}.${old.name} was removed`)
    }
  }

  function compareSymbols(path, old, now) {
    if (old.flags & ts.SymbolFlags.Value) {
      if (!(now.flags & ts.SymbolFlags.Value)) console.log(`${path} is no longer a value`)
      else compareTypes(path, checker.getTypeOfSymbol(old), checker.getTypeOfSymbol(now))
    }
    if (old.flags & ts.SymbolFlags.Type) {
      compareTypes(path, checker.getDeclaredTypeOfSymbol(old), checker.getDeclaredTypeOfSymbol(now))
    }
  }

  /** Pairs types by name, or else by shape. Classes with symbol keys are never assignable to their copies. */
  function findSuccessor(old, candidates) {
    const name = (type) => type.symbol?.name ?? checker.typeToString(type)
    const sameName = candidates.filter((type) => name(type) === name(old))
    const accepts = (type) => checker.isTypeAssignableTo(currentClasses.get(name(old)) ?? old, type)
    return sameName.find(accepts) ?? sameName[0] ?? candidates.find(accepts)
  }

  /** Assignability alone would accept the removal of an optional property or of a parameter. */
  function compareTypes(path, old, now) {
    if (old === now || old.isTypeParameter() || visited.get(old) === now) return
    visited.set(old, now)
    if (now.isTypeParameter()) now = now.getDefault() ?? now
    const candidates = now.isUnion() ? now.types : [now]
    for (const variant of old.isUnion() ? old.types : [old]) {
      const members = variant.getProperties().filter(isOurs)
      const successor = findSuccessor(variant, candidates) ?? (members.length > 0 && !now.isUnion() && now)
      if (!successor) {
        console.log(`${path} is no longer compatible with ${checker.typeToString(variant)}`)
        continue
      }
      // Exported classes are compared under their own names. Here one may have been widened to an interface.
      if (currentClasses.has(variant.symbol?.name) && now.isUnion()) continue
      compareMembers(path, members, successor.getProperties(), compareSymbols)
      compareSignatures(path, signaturesOf(variant), signaturesOf(successor))
      if (variant.typeArguments && variant.target === successor.target) {
        variant.typeArguments.forEach((type, index) => compareTypes(path, type, successor.typeArguments[index]))
      }
    }
  }

  /** Overloads are paired by position, so add new ones last, unless they take other numbers of arguments. */
  function compareSignatures(path, before, after) {
    before.forEach((old, overload) => {
      const takesArguments = (it) =>
        it.parameters.length >= old.parameters.length && it.minArgumentCount <= old.minArgumentCount
      const now = after.slice(Math.min(overload, after.length - 1)).find(takesArguments)
      if (!now) {
        console.log(`${path} no longer accepts ${checker.signatureToString(old)}`)
      } else {
        old.parameters.forEach((it, index) => compareSymbols(`${path}(${it.name})`, it, now.parameters[index]))
        compareTypes(`${path}()`, old.getReturnType(), now.getReturnType())
      }
    })
  }

  for (const entry of ENTRIES) {
    const [before, after] = [released, current].map((folder) => exportsOf(join(folder, entry)))
    compareMembers(entry.replace('.d.ts', ''), before, after, compareSymbols)
  }
}

const commands = { snapshot, compare }
const [command, ...paths] = process.argv.slice(2)
commands[command](...paths)
