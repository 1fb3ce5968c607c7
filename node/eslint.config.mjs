import { defineConfig } from 'eslint/config'
import tseslint from 'typescript-eslint'

const readonly = (names) => Object.fromEntries(names.map((name) => [name, 'readonly']))

export default defineConfig(
  { ignores: ['dist/', 'build/', 'native.*'] },
  tseslint.configs.strictTypeChecked,
  tseslint.configs.stylisticTypeChecked,
  {
    languageOptions: { parserOptions: { project: ['src/tsconfig.json', 'tests/tsconfig.json'] } },
    rules: {
      // Messages include numbers and bigints.
      '@typescript-eslint/restrict-template-expressions': ['error', { allowNumber: true, allowBoolean: true }],
      // Used for checked indexes and for values that the addon guarantees.
      '@typescript-eslint/no-non-null-assertion': 'off',
      // JavaScript callers can pass any type, so arguments are checked at run time.
      '@typescript-eslint/no-unnecessary-condition': 'off',
      '@typescript-eslint/no-empty-function': 'off',
      // A public signature states its types, even where they could be inferred.
      '@typescript-eslint/no-unnecessary-type-annotations': 'off',
      // The addon can only be loaded with `require`.
      '@typescript-eslint/no-require-imports': ['error', { allowAsImport: true }],
      // Getters keep constants out of printed errors, which list all instance fields.
      '@typescript-eslint/class-literal-property-style': 'off',
      '@typescript-eslint/consistent-indexed-object-style': 'off',
    },
  },
  {
    files: ['tests/**'],
    rules: {
      '@typescript-eslint/no-confusing-void-expression': 'off',
      // Tests pass wrong arguments on purpose, as `never`.
      '@typescript-eslint/no-unsafe-never': 'off',
      '@typescript-eslint/require-await': 'off',
      '@typescript-eslint/restrict-template-expressions': 'off',
    },
  },
  {
    // The cases are validated by their JSON schema, not by types.
    files: ['tests/cases/**', 'tests/second-tier/cases.test.mts'],
    rules: {
      '@typescript-eslint/no-explicit-any': 'off',
      '@typescript-eslint/no-unsafe-argument': 'off',
      '@typescript-eslint/no-unsafe-assignment': 'off',
      '@typescript-eslint/no-unsafe-call': 'off',
      '@typescript-eslint/no-unsafe-in': 'off',
      '@typescript-eslint/no-unsafe-member-access': 'off',
      '@typescript-eslint/no-unsafe-return': 'off',
      '@typescript-eslint/restrict-plus-operands': 'off',
    },
  },
  {
    // These files belong to no TypeScript project.
    files: ['**/*.{js,mjs,cjs}', '*.d.mts', 'examples/*.mts'],
    extends: [tseslint.configs.disableTypeChecked],
  },
  {
    // The compiler finds these mistakes in TypeScript files.
    files: ['**/*.{js,mjs,cjs}'],
    // An empty `lib` keeps built-in type names, such as `Record`, from hiding variables.
    languageOptions: { globals: readonly(Object.getOwnPropertyNames(globalThis)), parserOptions: { lib: [] } },
    rules: {
      'no-const-assign': 'error',
      'no-dupe-keys': 'error',
      'no-undef': 'error',
      'no-unreachable': 'error',
      'no-var': 'error',
      'prefer-const': 'error',
    },
  },
  {
    // Jest loads its tests as CommonJS, and provides these globals.
    files: ['tests/jest/**'],
    languageOptions: {
      sourceType: 'commonjs',
      globals: readonly(['afterEach', 'beforeEach', 'expect', 'jest', 'test']),
    },
    rules: { '@typescript-eslint/no-require-imports': 'off' },
  },
)
