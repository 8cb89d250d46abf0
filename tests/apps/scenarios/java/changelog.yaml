# For WithLiquibase.java
databaseChangeLog:
  - changeSet:
      id: tables
      author: test
      changes:
        - createTable:
            tableName: author
            columns:
              - column: {name: id, type: bigint, autoIncrement: true, constraints: {primaryKey: true}}
              - column: {name: name, type: varchar(50)}
              - column: {name: country, type: varchar(2)}
        - createSequence: {sequenceName: ticket, incrementBy: 50}
        - sql: {sql: "INSERT INTO author (name, country) VALUES ('Austen', 'GB'), ('Verne', 'FR'), (NULL, 'FR')"}
  - changeSet:
      id: first release
      author: test
      changes:
        - tagDatabase: {tag: first}
  - changeSet:
      id: refactor
      author: test
      preConditions:
        - tableExists: {tableName: author}
      changes:
        - addLookupTable: {existingTableName: author, existingColumnName: country, newTableName: country, newColumnName: code}
        - addNotNullConstraint: {tableName: author, columnName: name, defaultNullValue: unknown}
        - renameColumn: {tableName: author, oldColumnName: name, newColumnName: surname}
        - addUniqueConstraint: {tableName: author, columnNames: surname, constraintName: one_surname}
        - createView: {viewName: french, selectQuery: "SELECT surname FROM author WHERE country = 'FR'"}
  - changeSet:
      id: index
      author: test
      runInTransaction: false
      changes:
        - sql: {sql: CREATE INDEX CONCURRENTLY author_country ON author (country)}
      rollback: DROP INDEX CONCURRENTLY author_country
