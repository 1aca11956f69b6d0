//! What the server and its SQL dialect support. The JDBC driver throws an exception for each property that is missing.

use std::collections::BTreeMap;

use arrow_flight::error::FlightError;
use arrow_flight::sql::SqlInfo;
use arrow_flight::sql::metadata::{SqlInfoData, SqlInfoDataBuilder};

const TEXTS: [(SqlInfo, &str); 8] = [
    (SqlInfo::FlightSqlServerName, "Pharos"),
    (SqlInfo::FlightSqlServerVersion, env!("CARGO_PKG_VERSION")),
    (SqlInfo::SqlIdentifierQuoteChar, "\""),
    (SqlInfo::SqlSearchStringEscape, "\\"),
    (SqlInfo::SqlExtraNameCharacters, ""),
    (SqlInfo::SqlCatalogTerm, "catalog"),
    (SqlInfo::SqlSchemaTerm, "schema"),
    (SqlInfo::SqlProcedureTerm, "procedure"),
];

const TRUE: &[SqlInfo] = &[
    SqlInfo::FlightSqlServerReadOnly,
    SqlInfo::FlightSqlServerSql,
    SqlInfo::SqlAllTablesAreSelectable,
    SqlInfo::SqlSupportsColumnAliasing,
    SqlInfo::SqlNullPlusNullIsNull,
    SqlInfo::SqlSupportsTableCorrelationNames,
    SqlInfo::SqlSupportsExpressionsInOrderBy,
    SqlInfo::SqlSupportsOrderByUnrelated,
    SqlInfo::SqlCatalogAtStart,
    SqlInfo::SqlCorrelatedSubqueriesSupported,
];

const FALSE: &[SqlInfo] = &[
    SqlInfo::SqlSupportsDifferentTableCorrelationNames,
    SqlInfo::SqlSupportsLikeEscapeClause,
    SqlInfo::SqlSupportsNonNullableColumns,
    SqlInfo::SqlSupportsIntegrityEnhancementFacility,
    SqlInfo::SqlSelectForUpdateSupported,
    SqlInfo::SqlStoredProceduresSupported,
    SqlInfo::SqlMaxRowSizeIncludesBlobs,
    SqlInfo::SqlTransactionsSupported,
    SqlInfo::SqlDataDefinitionCausesTransactionCommit,
    SqlInfo::SqlDataDefinitionsInTransactionsIgnored,
    SqlInfo::SqlBatchUpdatesSupported,
    SqlInfo::SqlSavepointsSupported,
    SqlInfo::SqlNamedParametersSupported,
    SqlInfo::SqlLocatorsUpdateCopy,
    SqlInfo::SqlStoredFunctionsUsingCallSyntaxSupported,
];

/// Bit N of a mask stands for the value N of the property's enum in `FlightSql.proto`.
const MASKS: [(SqlInfo, i32); 11] = [
    // The grouped columns need not be selected.
    (SqlInfo::SqlSupportedGroupBy, 0b11),
    // Limited and full outer joins.
    (SqlInfo::SqlOuterJoinsSupportLevel, 0b110),
    // In comparisons, `EXISTS` and `IN`.
    (SqlInfo::SqlSupportedSubqueries, 0b111),
    // With and without `ALL`.
    (SqlInfo::SqlSupportedUnions, 0b11),
    // Forward only.
    (SqlInfo::SqlSupportedResultSetTypes, 0b10),
    // No transactions.
    (SqlInfo::SqlSupportedTransactionsIsolationLevels, 0b1),
    // These need statements that change data.
    (SqlInfo::SqlSupportedGrammar, 0),
    (SqlInfo::SqlAnsi92SupportedLevel, 0),
    (SqlInfo::SqlSchemasSupportedActions, 0),
    (SqlInfo::SqlCatalogsSupportedActions, 0),
    (SqlInfo::SqlSupportedPositionedCommands, 0),
];

pub(super) fn all() -> Result<SqlInfoData, FlightError> {
    let mut info = SqlInfoDataBuilder::new();
    // These are the maximum sizes and the default isolation level. Zero means that a size is not known to be limited.
    let numbers = SqlInfo::SqlMaxBinaryLiteralLength as i32..=SqlInfo::SqlDefaultTransactionIsolation as i32;
    for name in numbers.filter_map(|number| SqlInfo::try_from(number).ok()).filter(|name| !FALSE.contains(name)) {
        info.append(name, 0_i64);
    }
    TEXTS.into_iter().for_each(|(name, text)| info.append(name, text));
    TRUE.iter().for_each(|name| info.append(*name, true));
    FALSE.iter().for_each(|name| info.append(*name, false));
    MASKS.into_iter().for_each(|(name, mask)| info.append(name, mask));
    info.append(SqlInfo::SqlSupportsConvert, BTreeMap::<i32, Vec<i32>>::new());
    info.build()
}
